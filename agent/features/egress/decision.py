"""Compute which Egress IPs are local and which ones each Pod uses. Pure, except for allocating numbers."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import groupby
from types import MappingProxyType

from agent.features.egress.inputs import Egress
from agent.features.egress.model import Bandwidth, LocalIP, PodEgress, Subnet, remote_ips, subnet_for
from agent.features.egress.placement import Placement
from agent.features.egress.pod_routes import Pod, Router, RoutingTable, UsableIP, Way
from agent.net.model import IPAddress, PodInterface
from apis.egress_routes import EVERYWHERE


@dataclass(slots=True)
class Decision:
    """The desired state of this Node. ``here`` and ``problems`` are keyed by ``Egress.key``."""

    links: dict[IPAddress, Subnet | None] = field(default_factory=dict)  # IPs that the agent assigns
    ips: tuple[LocalIP, ...] = ()  # those, plus Egress IPs configured statically on this Node
    pods: tuple[PodEgress, ...] = ()
    chosen: dict[Way, str] = field(default_factory=dict)  # the Egress of each Pod's default route
    here: dict[str, Egress] = field(default_factory=dict)  # the addresses on this Node
    problems: dict[str, str] = field(default_factory=dict)  # why an address is on no Node
    tables: dict[Way, RoutingTable] = field(default_factory=dict)

    @property
    def tunnelled(self) -> set[IPAddress]:
        """The remote Egress IPs that local Pods use."""
        return remote_ips(self.pods)


def decide(
    egresses: Iterable[Egress],
    node: str,
    places: Mapping[str, Placement],
    subnets: Mapping[str, Subnet | None],
    local: Collection[IPAddress],
    mark_of: Callable[[IPAddress], int],
    groups: Mapping[str, Collection[Pod]],
    interfaces: Callable[[str, str], Iterable[PodInterface]],
    before: Mapping[Way, str] | None = None,
    *,
    alive: Collection[str] = (),
    zones: Mapping[str, str] = MappingProxyType({}),
    number_of: Callable[[str], int] = lambda key: 0,
) -> Decision:
    """Compute this Node's desired Egress state. A pool IP missing from ``places`` is assumed to be remote.

    ``egresses`` has one entry per address. ``subnets`` is keyed by pool, ``zones`` by Node. ``local`` has the
    Node's IPs except those that the agent assigned. ``before`` is deprecated and has no effect.
    ``mark_of`` may raise OverflowError.
    """
    if before is not None:
        warnings.warn("The argument before is deprecated: omit it", DeprecationWarning, stacklevel=2)
    decision = Decision()
    by_age = sorted(egresses, key=lambda egress: egress.age)
    for egress in by_age:
        if _is_unplaced(egress, places):
            decision.problems[egress.key] = places[egress.key].problem
        elif egress.ip and egress.pool and places.get(egress.key, Placement()).node == node:
            decision.links.setdefault(egress.ip, subnet_for(egress.ip, subnets.get(egress.pool)))

    marks: dict[IPAddress, int] = {}
    bandwidths: dict[IPAddress, Bandwidth] = {}
    for egress in by_age:
        ip = None if egress.key in decision.problems else egress.ip
        if ip is None or not (ip in decision.links or (not egress.pool and ip in local)):
            continue
        try:
            marks[ip] = marks.get(ip) or mark_of(ip)
        except OverflowError:
            decision.problems[egress.key] = f"error allocating mark for IP {ip}: no ID available"
            continue
        decision.here[egress.key] = egress
        if egress.bandwidth is not None:
            bandwidths.setdefault(ip, egress.bandwidth)
    rebinding = {egress.ip for egress in decision.here.values() if not egress.is_basic}
    decision.ips = tuple(
        LocalIP(ip, mark, decision.links.get(ip), bandwidths.get(ip), ip in rebinding)
        for ip, mark in marks.items()
    )
    if not groups:
        return decision
    pods = route_pods(by_age, node, places, marks, groups, interfaces, alive, zones, number_of)
    return union([decision, *(part for _, part in pods)])


def route_pods(
    egresses: Iterable[Egress],
    node: str,
    places: Mapping[str, Placement],
    marks: Mapping[IPAddress, int],
    groups: Mapping[str, Collection[Pod]],
    interfaces: Callable[[str, str], Iterable[PodInterface]],
    alive: Collection[str],
    zones: Mapping[str, str],
    number_of: Callable[[str], int],
) -> Iterator[tuple[Pod, Decision]]:
    """Yield the part of ``decide`` that describes each Pod in ``groups``. ``marks`` has the local IPs."""
    # Unmarked packets are tunneled to the Egress IP. If it is local but marks have run out, they are dropped,
    # which is safer than using the Node IP.
    selecting = sorted((each for each in egresses if groups.get(each.name)), key=lambda each: each.age)
    usable = {}
    for egress in selecting:
        if (ip := egress.ip) is None or _is_unplaced(egress, places):
            continue
        mark = marks.get(ip, 0)
        holder = node if mark else egress.holder
        if egress.strict and not egress.pool and not holder:
            continue
        held = bool(mark) if holder == node else holder in alive
        ready = held and egress.text not in (egress.status.cloud_refused_ips or ())
        nearby = ready and node in zones and zones.get(holder) == zones[node]
        usable[egress.key] = UsableIP(egress.key, ip, mark, held or egress.key in places, ready, nearby)

    router = Router(selecting, usable, number_of)
    for pod, own in groupby(router.tables(groups).items(), key=lambda item: item[0][0]):
        tables, attached = dict(own), [each for each in interfaces(*pod) if each.ofport > 0]
        chosen = {way: name for way, table in tables.items() if (name := table.get(EVERYWHERE[way[1]]))}
        routes = (
            route for table in tables.values() for each in attached for route in router.routes(each, table)
        )
        yield pod, Decision(pods=tuple(routes), chosen=chosen, tables=tables)


def _is_unplaced(egress: Egress, places: Mapping[str, Placement]) -> bool:
    return bool(egress.text and egress.pool) and egress.key in places and not places[egress.key].node


def union(parts: Iterable[Decision]) -> Decision:
    """Combine decisions about different IPs and Pods."""
    whole, ips, pods = Decision(), list[LocalIP](), list[PodEgress]()
    for part in parts:
        whole.links |= part.links
        whole.here |= part.here
        whole.problems |= part.problems
        whole.tables |= part.tables
        whole.chosen |= part.chosen
        ips += part.ips
        pods += part.pods
    return replace(whole, ips=tuple(ips), pods=tuple(pods))
