"""Add the holds of new Pods to a connection's paths.

A hold's flows (agent/features/pods/hold_flows.py) are on the held Pod's Node, and see the same addresses and
ports as that Pod's policies. So a hold is checked just before each check of those policies.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final

from apis.antrea.drops import DropReason
from apis.controlplane.holds import Hold
from computation.reachability.ends import Address, Traffic
from computation.reachability.rules import EGRESS
from controller.core.informers.batch_processor import Ask
from controller.core.pods.claims import Claims
from controller.features.reachability.paths import Drop, FixedCheck, PolicyCheck
from controller.features.reachability.places import Place
from controller.features.reachability.routing import Route
from controller.features.reachability.topology import to_ip
from runtime.pace import paced

_UNKNOWN: Final = (
    "a hold may drop it, because the agent of the new Pod has not updated its holds: run antctl status"
)


class PodHolds:
    """One Pod's holds by network. ``announced`` is false if its own agent causes them."""

    def __init__(self, announced: bool) -> None:
        self.announced = announced
        self._by_network = defaultdict[IPv4Network | IPv6Network, list[Hold]](list)
        self._lengths: dict[int, set[int]] = {4: set(), 6: set()}  # of the prefixes, by IP version

    def __bool__(self) -> bool:
        return bool(self._by_network)

    def add(self, hold: Hold, text: str) -> None:
        network = ip_network(text)
        self._by_network[network].append(hold)
        self._lengths[network.version].add(network.prefixlen)

    def at(self, peer: Address) -> Iterator[Hold]:
        for length in self._lengths[peer.version]:
            yield from self._by_network.get(ip_network((to_ip(peer), length), strict=False), ())


class HoldChecker:
    """Serves one review. Reasons never name a Pod, and name the late Node only with ``names_nodes``."""

    def __init__(self, claims: Claims, ask: Ask, names_nodes: bool) -> None:
        self._claims = claims
        self._ask = ask
        self._names_nodes = names_nodes
        self._pods: dict[str, PodHolds | None] = {}

    async def apply(self, route: Route) -> Route:
        """Add a check for each hold that may drop the connection. Without any, return ``route`` itself."""
        paths, is_held = [], False
        async for path in paced(route.paths):
            checks: list[PolicyCheck | FixedCheck] = []
            for check in path.checks:
                if isinstance(check, PolicyCheck) and (held := await self._check(check)):
                    checks.append(held)
                    is_held = True
                checks.append(check)
            paths.append(path._replace(checks=tuple(checks)))
        return route._replace(paths=paths) if is_held else route

    async def _check(self, check: PolicyCheck) -> FixedCheck | None:
        subject = check.subject
        if subject.pod is None:
            return None
        if subject.text not in self._pods:
            self._pods[subject.text] = await self._holds_of(subject)
        if (holds := self._pods[subject.text]) is None:
            return None
        if not holds:
            return FixedCheck(check.direction, None, _UNKNOWN)
        outgoing = check.direction == EGRESS
        by_peer = [
            [(hold, _drops(hold, check.traffic)) for hold in holds.at(address) if hold.outgoing == outgoing]
            for end in check.peers.values()
            for address in end.addresses
        ]
        nodes = [hold.node for found in by_peer for hold, drops in found if drops is not False]
        if not nodes:
            return None
        reason = self._reason("source" if outgoing else "destination", min(nodes), holds.announced)
        if all(any(drops for _, drops in found) for found in by_peer):
            return Drop.of(check.direction, f"a hold drops it: {reason}", DropReason.HOLD)
        return FixedCheck(check.direction, None, f"a hold drops some ports or source addresses: {reason}")

    def _reason(self, role: str, node: str, announced: bool) -> str:
        remedy = "run antctl status" if self._names_nodes else "ask a cluster administrator"
        if not announced:
            return f"the {role} Pod is new, and its agent could not announce its address; {remedy}"
        late = f"Node {node}" if self._names_nodes else "another Node"
        return f"the {role} Pod is new, and the agent of {late} has not confirmed its address; {remedy}"

    async def _holds_of(self, pod: Place) -> PodHolds | None:
        claim = self._claims.held_claim(pod.node, **pod.reference["pod"])
        if claim is None:
            return None
        found = PodHolds(bool(claim.version))
        holds = await self._ask(self._claims.holds_of(pod.node, claim))
        async for hold, network in paced((each, text) for each in holds for text in each.networks):
            found.add(hold, network)
        return found


def _drops(hold: Hold, traffic: Traffic) -> bool | None:
    """Return whether a hold covers the traffic, or None if that depends on a port that is not given."""
    if not hold.ports:
        return True
    ranges = [each for each in hold.ports if each.protocol == traffic.protocol]
    if traffic.port is not None:
        return any(each.first <= traffic.port <= each.last for each in ranges)
    if any(each.first <= 1 and each.last == 65535 for each in ranges):
        return True
    return None if ranges else False
