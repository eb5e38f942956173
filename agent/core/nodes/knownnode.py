"""Cache this Node's addresses and Pod CIDRs, so that the agent can restart without the Kubernetes API.

The file is in the run directory. Without it, the agent waits for the Node object.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

import msgspec

from agent.core.nodes.objects import NodeFacts, decode_node, wait_for_node
from apiserver.certificates import write_private
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from runtime import log

logger = log.get(__name__)

QUICK = 2.0  # API timeout in seconds when the Node is cached
_FILE = "node.json"


async def own_node(
    client: RestClient,
    name: str,
    directory: Path,
    say: Callable[[str], Awaitable[None]],
    *,
    needs_cidr: bool = True,
) -> NodeFacts:
    """Return this Node from the API or the cache. If neither suffices, wait and report why to ``say``."""
    known = await asyncio.to_thread(_read, directory / _FILE, name, needs_cidr)
    if known is None:
        facts = await wait_for_node(client, name, say, needs_cidr=needs_cidr)
    else:
        facts = await _try_get_node(client, name, needs_cidr) or known
    await cache_node(directory, facts)
    return facts


async def cache_node(directory: Path, facts: NodeFacts) -> None:
    path = directory / _FILE
    try:
        await asyncio.to_thread(_write, path, _document(facts))
    except OSError as error:
        logger.error("%s cannot be written: %s. A restart will need the Kubernetes API", path, error)


async def get_node(client: RestClient, name: str) -> NodeFacts:
    """Read a Node from the API. Raises ApiError, ConnectionFailed and ValueError."""
    response = await client.request("GET", f"/api/v1/nodes/{name}", timeout=QUICK)
    return decode_node(response.body)


async def _try_get_node(client: RestClient, name: str, needs_cidr: bool) -> NodeFacts | None:
    try:
        facts = await get_node(client, name)
    except (ApiError, ConnectionFailed, ValueError) as error:
        logger.warning("The Node %s cannot be read, using the cached copy: %s", name, error)
        return None
    if facts.suffices(needs_cidr):
        return facts
    logger.warning("The Node %s has no podCIDR or no address any more, using the cached copy", name)
    return None


def _read(path: Path, name: str, needs_cidr: bool) -> NodeFacts | None:
    try:
        facts = decode_node(path.read_bytes())
    except FileNotFoundError:
        return None
    except (OSError, ValueError, RecursionError) as error:
        logger.warning("The cached Node in %s cannot be read: %s", path, error)
        return None
    return facts if facts.name == name and facts.suffices(needs_cidr) else None


def _write(path: Path, document: bytes) -> None:
    with suppress(OSError):
        if path.read_bytes() == document:
            return
    path.unlink(missing_ok=True)  # on a full disk, this makes room and leaves no outdated copy
    write_private(path, document)


def _document(facts: NodeFacts) -> bytes:
    """Encode the Node's name, addresses and Pod CIDRs as a minimal Node object."""
    return msgspec.json.encode(
        {
            "metadata": {
                "name": facts.name,
                "annotations": {
                    "node.antrea.io/transport-addresses": ",".join(map(str, facts.transport_ips))
                },
            },
            "spec": {"podCIDRs": [str(cidr) for cidr in facts.pod_cidrs]},
            "status": {"addresses": [{"type": "InternalIP", "address": str(ip)} for ip in facts.node_ips]},
        }
    )
