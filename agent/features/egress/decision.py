"""Compute which Egress IPs are local and which ones each Pod uses. Pure, except for allocating numbers."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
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
    decision = Decision()
    by_age = sorted(egresses, key=lambda egress: egress.age)
    addresses = {egress.key: address for egress in by_age if (address := egress.ip) is not None}
    for egress in by_age:
        if egress.text and egress.pool and (place := places.get(egress.key)) is not None:
            if place.node == node:
                here = addresses[egress.key]
                decision.links.setdefault(here, subnet_for(here, subnets.get(egress.pool)))
            elif not place.node:
                decision.problems[egress.key] = place.problem
                del addresses[egress.key]

    marks: dict[IPAddress, int] = {}
    bandwidths: dict[IPAddress, Bandwidth] = {}
    for egress in by_age:
        ip = addresses.get(egress.key)
        if ip is None or not (ip in decision.links if egress.pool else ip in local or ip in decision.links):
            continue
        if ip not in marks:
            try:
                marks[ip] = mark_of(ip)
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

    # Unmarked packets are tunneled to the Egress IP. If it is local but marks have run out, they are dropped,
    # which is safer than using the Node IP.
    selecting = [egress for egress in by_age if groups.get(egress.name)]
    usable = {}
    for egress in selecting:
        ip = addresses.get(egress.key)
        holder = node if ip in marks else egress.holder
        if ip is None or (egress.strict and not egress.pool and not holder):
            continue
        held = ip in marks if holder == node else holder in alive
        ready = held and egress.text not in (egress.status.cloud_refused_ips or ())
        nearby = ready and node in zones and zones.get(holder) == zones[node]
        usable[egress.key] = UsableIP(
            egress.key, ip, marks.get(ip, 0), held or egress.key in places, ready, nearby
        )

    router = Router(selecting, usable, number_of)
    decision.tables = router.tables(groups, before)
    decision.chosen = {
        way: name for way, table in decision.tables.items() if (name := table.get(EVERYWHERE[way[1]]))
    }
    decision.pods = tuple(
        route
        for (pod, _), table in decision.tables.items()
        for interface in interfaces(*pod)
        if interface.ofport > 0
        for route in router.routes(interface, table)
    )
    return decision
