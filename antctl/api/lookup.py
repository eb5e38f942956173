"""Finding out through the Kubernetes API where Antrea's processes are."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from typing import Any

from antctl.api.session import Session, refusal
from antctl.errors import CommandError
from antctl.output import decode

AGENT_INFOS = "/apis/crd.antrea.io/v1beta1/antreaagentinfos"


def fetch(
    session: Session, path: str, problem: str, query: Mapping[str, str] | None = None
) -> dict[str, Any]:
    """GET an object from the Kubernetes API. Raises CommandError with ``problem`` as its prefix."""
    from antctl.api.transport import TransportError

    try:
        answer = session.request(path, query)
    except TransportError as error:
        raise CommandError(f"{problem}: {error}") from error
    if answer.status >= 400:
        raise CommandError(f"{problem}: {refusal(path, answer)}")
    value = decode(answer.body)
    return value if isinstance(value, dict) else {}


def in_lab(session: Session) -> bool:
    """Whether the cluster is one of antrea-lab's. Raises CommandError."""
    version = fetch(session, "/version", "the cluster's version cannot be read")
    return "antrea-lab" in version.get("gitVersion", "")


def node_url(session: Session, node: str, port: int, problem: str) -> str:
    """The URL of a process at a port of a Node. Raises CommandError."""
    return url_at(fetch(session, f"/api/v1/nodes/{node}", problem), port)


def url_at(node: dict[str, Any], port: int) -> str:
    """Return the URL for a port on an already fetched Node. Raises CommandError."""
    return url_of(node_address(node), port)


def url_of(address: str, port: int) -> str:
    return f"https://[{address}]:{port}" if ":" in address else f"https://{address}:{port}"


def node_address(node: dict[str, Any], prefer: str = "ExternalIP") -> str:
    """Return a Node's address, preferring the given type and then IPv4. Raises CommandError."""
    found: list[tuple[bool, bool, str]] = []
    for entry in node.get("status", {}).get("addresses") or ():
        if entry.get("type") in ("ExternalIP", "InternalIP"):
            try:
                version = ipaddress.ip_address(entry.get("address", "")).version
            except ValueError:
                continue
            found.append((entry["type"] != prefer, version == 6, entry["address"]))
    if not found:
        raise CommandError(f"Node {node.get('metadata', {}).get('name', '')} has no address")
    return min(found)[2]
