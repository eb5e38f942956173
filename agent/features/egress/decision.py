"""Compute which Egress IPs are local and which Egress each Pod uses. Pure, except for allocating marks.

If several Egresses select a Pod, the oldest wins, so all agents agree without coordination. A Pod keeps its
current Egress while that still selects it and has an IP, so editing another Egress breaks no connections.
IPv4 and IPv6 are independent: a Pod can have one Egress for each.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field

from agent.features.egress.inputs import Egress
from agent.features.egress.model import Bandwidth, LocalIP, PodEgress, Subnet, subnet_for
from agent.features.egress.placement import Placement
from agent.net.model import IPAddress, PodInterface

Pod = tuple[str, str]  # namespace, name
Way = tuple[Pod, int]  # a Pod and an IP version


@dataclass(slots=True)
class Decision:
    links: dict[IPAddress, Subnet | None] = field(default_factory=dict)  # IPs that the agent assigns
    ips: tuple[LocalIP, ...] = ()  # those, plus Egress IPs configured statically on this Node
    pods: tuple[PodEgress, ...] = ()
    chosen: dict[Way, str] = field(default_factory=dict)  # the Egress that a pod leaves through
    here: dict[str, Egress] = field(default_factory=dict)  # Egresses whose IP is on this Node
    problems: dict[str, str] = field(default_factory=dict)  # Egresses whose address is on no node, and why

    @property
    def tunnelled(self) -> set[IPAddress]:
        """The remote Egress IPs that local Pods use."""
        return {pod.ip for pod in self.pods if not pod.mark}


def decide(
    egresses: Iterable[Egress],
    node: str,
    places: Mapping[str, Placement],
    subnets: Mapping[str, Subnet | None],
    local: Collection[IPAddress],
    mark_of: Callable[[IPAddress], int],
    groups: Mapping[str, Collection[Pod]],
    interfaces: Callable[[str, str], Iterable[PodInterface]],
    before: Mapping[Way, str],
) -> Decision:
    """Compute this Node's desired Egress state. A pool IP missing from ``places`` is assumed to be remote.

    ``subnets`` is keyed by pool. ``local`` has the Node's IPs except those that the agent assigned.
    ``before`` is the previous ``Decision.chosen``. ``mark_of`` may raise OverflowError.
    """
    decision = Decision()
    by_age = sorted((egress for egress in egresses if egress.text), key=lambda egress: egress.age)
    addresses = {egress.name: address for egress in by_age if (address := egress.ip) is not None}
    for egress in by_age:
        if egress.pool and (place := places.get(egress.name)) is not None:
            if place.node == node:
                here = addresses[egress.name]
                decision.links.setdefault(here, subnet_for(here, subnets.get(egress.pool)))
            elif not place.node:
                decision.problems[egress.name] = place.problem
                del addresses[egress.name]

    marks: dict[IPAddress, int] = {}
    bandwidths: dict[IPAddress, Bandwidth] = {}
    for egress in by_age:
        ip = addresses.get(egress.name)
        if ip is None or not (ip in decision.links if egress.pool else ip in local or ip in decision.links):
            continue
        if ip not in marks:
            try:
                marks[ip] = mark_of(ip)
            except OverflowError:
                decision.problems[egress.name] = f"error allocating mark for IP {ip}: no ID available"
                continue
        decision.here[egress.name] = egress
        if egress.bandwidth is not None:
            bandwidths.setdefault(ip, egress.bandwidth)
    decision.ips = tuple(
        LocalIP(ip, mark, decision.links.get(ip), bandwidths.get(ip)) for ip, mark in marks.items()
    )

    for name, ip in addresses.items():  # the oldest first
        for pod in groups.get(name, ()):
            decision.chosen.setdefault((pod, ip.version), name)
    for (pod, version), name in before.items():
        if name in addresses and addresses[name].version == version and pod in groups.get(name, ()):
            decision.chosen[pod, version] = name
    # Unmarked packets are tunneled to the Egress IP. If it is local but marks have run out, they are dropped,
    # which is safer than using the Node IP.
    decision.pods = tuple(
        PodEgress(interface, addresses[name], marks.get(addresses[name], 0))
        for (pod, _), name in sorted(decision.chosen.items())
        for interface in interfaces(*pod)
        if interface.ofport > 0
    )
    return decision
