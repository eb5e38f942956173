"""Derive a Pod's possible source IPs after SNAT from its agent's report and its Egresses."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface
from typing import NamedTuple

import msgspec

from apis.addresses import parse_ip
from apis.antrea.egresses import Egress, EgressStatus
from apis.antrea.sourcenat import ANNOTATION, SourceNAT
from apis.egress_routes import lookup, routing_table
from apiserver.resources import Object
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from computation.egress_precedence import Claim, granted_addresses

IPAddress = IPv4Address | IPv6Address
TIMEOUT = 5.0


class PossibleSourceIPs(NamedTuple):
    """The source IPs that cannot be ruled out."""

    egresses: Mapping[str, IPAddress | None]  # None: its address is not known
    masqueraded: bool = True
    untranslated: bool = True
    on_link: IPAddress | None = None  # the Node's address in the destination's subnet
    gateways: tuple[IPAddress, ...] = ()  # the Node's gateway IPs, never used for masquerading
    alternatives: tuple[IPAddress, ...] = ()  # further addresses of the first of ``egresses``
    stranded: str = ""  # the Egress that applies, if it has no working address
    dropped: bool = False  # that Egress is strict, and no other can apply


async def fetch(kube: RestClient, collection: str, name: str) -> Object:
    """Return an object, or {} on failure. Uses list, because the controller's role does not allow get."""
    try:
        query = {"fieldSelector": f"metadata.name={name}"}
        items = (await kube.request("GET", collection, query=query, timeout=TIMEOUT)).json().get("items")
    except (ApiError, ConnectionFailed):
        return {}
    return dict(items[0]) if items else {}


def ways(
    agent: Object,
    egresses: Mapping[str, Object],
    destination: IPAddress,
    in_zone: Callable[[str], bool] = lambda node: False,
) -> PossibleSourceIPs:
    """Return a Pod's possible source IPs, given its Node's AntreaAgentInfo and its Egresses.

    An Egress that was not read is {}. ``in_zone`` returns whether a Node is in the Pod's zone.
    """
    try:
        return _ways(agent, egresses, destination, in_zone)
    except (ValueError, msgspec.DecodeError):
        return PossibleSourceIPs(dict.fromkeys(egresses))


def _ways(
    agent: Object, egresses: Mapping[str, Object], destination: IPAddress, in_zone: Callable[[str], bool]
) -> PossibleSourceIPs:
    annotations = agent.get("metadata", {}).get("annotations") or {}
    nat = msgspec.json.decode(annotations.get(ANNOTATION, "{}"), type=SourceNAT)
    is_exempt = any(destination in ip_interface(each).network for each in nat.except_cidrs)
    if is_exempt or (nat.egress is False and not nat.strict_drops):
        egresses = {}
    known = {name: msgspec.convert(each, Egress) for name, each in egresses.items() if each}
    found = _through_egress(known, destination, in_zone, nat.strict_drops)
    if unread := dict.fromkeys(name for name in egresses if name not in known):
        found = found._replace(egresses={**found.egresses, **unread}, dropped=False)
    if (nat.egress or nat.strict_drops) and not found.masqueraded:
        return found
    links = map(ip_interface, agent.get("networkInfo", {}).get("transportInterfaceIPs") or ())
    on_link = next((each.ip for each in links if destination in each.network), None)
    gateways = tuple(ip_interface(each).ip + 1 for each in agent.get("nodeSubnets") or ())
    return found._replace(
        masqueraded=nat.masquerade is not False,
        untranslated=nat.masquerade is not True,
        on_link=on_link,
        gateways=gateways,
        dropped=False,
    )


def _through_egress(
    egresses: Mapping[str, Egress], destination: IPAddress, in_zone: Callable[[str], bool], only_drops: bool
) -> PossibleSourceIPs:
    """Choose the Egress and its addresses as an agent does. With ``only_drops``, it can use no address."""
    version = destination.version
    claims = sorted(Claim.of(each)._replace(name=name) for name, each in egresses.items())
    usable = {name: {} if only_drops else _usable_addresses(each, version) for name, each in egresses.items()}
    table = routing_table((each.candidate(version, bool(usable[each.name])) for each in claims), version)
    if not (winner := lookup(table, destination)):
        return PossibleSourceIPs({})
    nodes = usable[winner]
    working = [ip for ip, node in nodes.items() if node]
    found = PossibleSourceIPs({}, masqueraded=False, untranslated=False, stranded="" if working else winner)
    if not working and egresses[winner].spec.strict_enforcement:
        return found._replace(dropped=True)
    refused = set(map(ip_address, (egresses[winner].status or EgressStatus()).cloud_refused_ips or ()))
    working = [ip for ip in working if ip not in refused]
    first, *others = [ip for ip in working if in_zone(nodes[ip])] or working or list(nodes)
    return found._replace(egresses={winner: first}, alternatives=tuple(others))


def _usable_addresses(egress: Egress, version: int) -> dict[IPAddress, str]:
    """Return the Node of each address that agents may use. They use a static one even if it has no Node."""
    status, found = egress.status or EgressStatus(), {}
    for address in granted_addresses(egress):
        ip, node = parse_ip(address.ip), status.assignment(address.ip).egress_node
        if ip.version == version and (node or not address.pool):
            found[ip] = node
    return found
