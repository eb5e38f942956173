"""Compute the external router's desired state: ExternalIPPool gateways and routes to LoadBalancer IPs."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from lab.nodes.topology import SWITCHES

_OWNER = "kubernetes.io/service-name"
_POOL = "service.antrea.io/external-ip-pool"  # on Services whose addresses a node announces by itself


@dataclass(frozen=True, slots=True, order=True)
class Gateway:
    """An address of the router in a subnet, perhaps on a VLAN of the underlay."""

    address: str  # with prefix length
    vlan: int

    @property
    def device(self) -> str:
        return f"vlan{self.vlan}" if self.vlan else SWITCHES[0]


@dataclass(frozen=True, slots=True, order=True)
class LoadBalancerRoute:
    """A multipath route through the given nodes to a LoadBalancer IP that no node announces."""

    address: str
    nodes: tuple[str, ...]


def gateways(pools: Iterable[Mapping[str, Any]]) -> set[Gateway]:
    found = set()
    for pool in pools:
        subnet = (pool.get("spec") or {}).get("subnetInfo")
        if subnet:
            found.add(Gateway(f"{subnet['gateway']}/{subnet['prefixLength']}", subnet.get("vlan") or 0))
    return found


def ways(
    services: Iterable[Mapping[str, Any]],
    slices: Iterable[Mapping[str, Any]],
    nodes: Mapping[str, Iterable[str]],
) -> set[LoadBalancerRoute]:
    """Return the routes to LoadBalancer IPs. ``nodes`` maps node names to addresses.

    With externalTrafficPolicy Local, only nodes with a ready endpoint are next hops.
    """
    having: dict[str, set[str]] = {}
    for each in slices:
        metadata = each["metadata"]
        owner = f"{metadata['namespace']}/{(metadata.get('labels') or {}).get(_OWNER)}"
        for endpoint in each.get("endpoints") or ():
            if (endpoint.get("conditions") or {}).get("ready") is not False and endpoint.get("nodeName"):
                having.setdefault(owner, set()).add(endpoint["nodeName"])
    found = set()
    for service in services:
        metadata, spec = service["metadata"], service.get("spec") or {}
        if _POOL in (metadata.get("annotations") or {}):
            continue
        balanced = ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
        addresses = [entry["ip"] for entry in balanced if entry.get("ip")]
        local = spec.get("externalTrafficPolicy") == "Local"
        chosen = having.get(f"{metadata['namespace']}/{metadata['name']}", set()) if local else set(nodes)
        for address in addresses:
            version = ipaddress.ip_address(address).version
            hops = [hop for name in sorted(chosen & set(nodes)) for hop in nodes[name]]
            through = tuple(hop for hop in hops if ipaddress.ip_address(hop).version == version)
            if through:
                found.add(LoadBalancerRoute(address, through))
    return found


def commands(before: set[Gateway | LoadBalancerRoute], after: set[Gateway | LoadBalancerRoute]) -> list[str]:
    """Return the ``ip -batch -force`` commands that turn ``before`` into ``after``, deletions first."""
    lines = []
    for old in sorted(before - after, key=repr):
        if isinstance(old, Gateway):
            lines.append(f"addr del {old.address} dev {old.device}")
        elif old.address not in {new.address for new in after if isinstance(new, LoadBalancerRoute)}:
            lines.append(f"route del {old.address}")
    for new in sorted(after - before, key=repr):
        if isinstance(new, LoadBalancerRoute):
            hops = " ".join(f"nexthop via {node}" for node in new.nodes)
            lines.append(f"route replace {new.address} {hops}")
            continue
        if new.vlan:
            lines.append(f"link add link {SWITCHES[0]} name {new.device} type vlan id {new.vlan}")
            lines.append(f"link set {new.device} up")
        lines.append(f"addr replace {new.address} dev {new.device}{' nodad' if ':' in new.address else ''}")
    return lines
