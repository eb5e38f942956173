"""Derive a Pod's possible source IPs after SNAT from its agent's report and its Egresses."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface
from typing import NamedTuple

import msgspec

from apis.antrea.sourcenat import ANNOTATION, SourceNAT
from apiserver.resources import Object
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient

IPAddress = IPv4Address | IPv6Address
TIMEOUT = 5.0


class PossibleSourceIPs(NamedTuple):
    """The source IPs that cannot be ruled out."""

    egresses: Mapping[str, IPAddress | None]  # None: its address is not known
    masqueraded: bool = True
    untranslated: bool = True
    on_link: IPAddress | None = None  # the Node's address in the destination's subnet
    gateways: tuple[IPAddress, ...] = ()  # the Node's gateway IPs, never used for masquerading


async def fetch(kube: RestClient, collection: str, name: str) -> Object:
    """Return an object, or {} on failure. Uses list, because the controller's role does not allow get."""
    try:
        query = {"fieldSelector": f"metadata.name={name}"}
        items = (await kube.request("GET", collection, query=query, timeout=TIMEOUT)).json().get("items")
    except (ApiError, ConnectionFailed):
        return {}
    return dict(items[0]) if items else {}


def ways(agent: Object, egresses: Mapping[str, Object], destination: IPAddress) -> PossibleSourceIPs:
    """Return a Pod's possible source IPs, given its Node's AntreaAgentInfo and its Egresses."""
    try:
        return _ways(agent, egresses, destination)
    except (ValueError, msgspec.DecodeError):
        return PossibleSourceIPs(dict.fromkeys(egresses))


def _ways(agent: Object, egresses: Mapping[str, Object], destination: IPAddress) -> PossibleSourceIPs:
    annotations = agent.get("metadata", {}).get("annotations") or {}
    nat = msgspec.json.decode(annotations.get(ANNOTATION, "{}"), type=SourceNAT)
    if nat.egress is False or any(destination in ip_interface(each).network for each in nat.except_cidrs):
        egresses = {}
    addresses: dict[str, IPAddress | None] = {}
    assigned = []
    for name, egress in egresses.items():
        text = egress.get("spec", {}).get("egressIP")
        address = ip_address(text) if text else None
        if address is None or address.version == destination.version:
            assigned.append(bool(text) and egress.get("status", {}).get("egressIP") == text)
            if address or not egress:  # one that has no address translates nothing
                addresses[name] = address
    if nat.egress and assigned and all(assigned):
        return PossibleSourceIPs(addresses, masqueraded=False, untranslated=False)
    links = map(ip_interface, agent.get("networkInfo", {}).get("transportInterfaceIPs") or ())
    on_link = next((each.ip for each in links if destination in each.network), None)
    gateways = tuple(ip_interface(each).ip + 1 for each in agent.get("nodeSubnets") or ())
    return PossibleSourceIPs(
        addresses, nat.masquerade is not False, nat.masquerade is not True, on_link, gateways
    )
