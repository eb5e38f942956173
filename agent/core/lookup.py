"""Look up a single Pod or Service by name, for components that do not watch them."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from ipaddress import ip_address
from typing import Any

from agent.net.model import IPAddress
from apis.announcements import pod_addresses
from client.resources import Resource
from client.rest import RestClient

TIMEOUT = 5.0  # seconds for the Kubernetes API
_NAME = re.compile(r"[a-z0-9.-]+")


async def by_name(kube: RestClient, resource: Resource, namespace: str, name: str) -> dict[str, Any] | None:
    """Return the named object, or None. Raises ApiError and ConnectionFailed.

    Uses a list request, which the agent's role already permits for Pods and Services.
    """
    if not _NAME.fullmatch(name):
        return None
    query = {"fieldSelector": f"metadata.name={name}"}
    answer = await kube.request("GET", resource.path(namespace=namespace), query=query, timeout=TIMEOUT)
    items = json.loads(answer.body).get("items") or ()
    return next(iter(items), None)


def addresses(found: dict[str, Any]) -> tuple[IPAddress, ...]:
    """Return a Pod's IPs or a Service's ClusterIPs, skipping the "None" of a headless Service."""
    spec = found.get("spec") or {}
    return tuple(_readable([*pod_addresses(found), *(spec.get("clusterIPs") or ())]))


def _readable(texts: Iterable[str]) -> Iterable[IPAddress]:
    for text in texts:
        try:
            yield ip_address(text)
        except ValueError:
            continue
