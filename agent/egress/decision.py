"""What follows for this node: which addresses are here, which of its pods leave with which, what to report.

Pure, apart from the marks that it asks for.

Where several Egresses select a pod, the oldest has it, as with places for addresses: every agent says so
without asking, and a Deployment's pods leave with one address wherever they run. A pod that has an Egress
keeps it for as long as that selects it and has an address: nobody's connections end because an Egress is
written. IPv4 and IPv6 are apart: with an Egress for each, a pod has both.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field

from agent.egress.inputs import Egress
from agent.egress.model import Bandwidth, LocalIP, PodEgress, Subnet, subnet_for
from agent.egress.placement import Place
from agent.model import IPAddress, PodInterface

Pod = tuple[str, str]  # namespace, name
Way = tuple[Pod, int]  # out of the cluster: a pod's, with one version of IP


@dataclass(slots=True)
class Decision:
    links: dict[IPAddress, Subnet | None] = field(
        default_factory=dict
    )  # addresses that the agent puts on links
    ips: tuple[LocalIP, ...] = ()  # those, and the ones that somebody else has put on this node
    pods: tuple[PodEgress, ...] = ()
    chosen: dict[Way, str] = field(default_factory=dict)  # the Egress that a pod leaves through
    here: dict[str, Egress] = field(default_factory=dict)  # those whose address is on this node
    problems: dict[str, str] = field(default_factory=dict)  # Egresses whose address is on no node, and why

    @property
    def tunnelled(self) -> set[IPAddress]:
        """The addresses of other nodes with which pods leave."""
        return {pod.ip for pod in self.pods if not pod.mark}


def decide(
    egresses: Iterable[Egress],
    node: str,
    places: Mapping[str, Place],
    subnets: Mapping[str, Subnet | None],
    local: Collection[IPAddress],
    mark_of: Callable[[IPAddress], int],
    groups: Mapping[str, Collection[Pod]],
    interfaces: Callable[[str, str], Iterable[PodInterface]],
    before: Mapping[Way, str],
) -> Decision:
    """An address of a pool without a place is taken to be on some other node. ``subnets`` are those of the
    pools, ``local`` are the node's addresses without those that the agent has put there. ``mark_of`` raises
    OverflowError. ``before`` is what was chosen the last time."""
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
    # Without a mark a pod's packets go to whoever has the address. Where that is this node after all, because
    # there are no marks left, they get lost: better than to leave under the node's address.
    decision.pods = tuple(
        PodEgress(interface, addresses[name], marks.get(addresses[name], 0))
        for (pod, _), name in sorted(decision.chosen.items())
        for interface in interfaces(*pod)
        if interface.ofport > 0
    )
    return decision
