"""Decide whether this Node leaves a Service's traffic to other Nodes.

A substitute is another Ready Node that advertises the same type of address to all of this Node's routers. A
substitute's own substitutes therefore reach those routers too, and the Nodes never all withdraw a route,
although each decides alone.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address

from agent.core.nodes.objects import NodeFacts
from agent.features.bgp.policy import Node, Policy, oldest_first
from agent.net.model import IPAddress
from apis.kubernetes.endpoints import Endpoint, can_serve, entry_nodes
from apis.labels import from_label_selector


@dataclass(frozen=True, slots=True)
class Role:
    """This Node's part in advertising the Service addresses of one type and IP family."""

    draining: bool = False
    excluded: bool = False  # by its label, in favor of a substitute without the label
    candidates: frozenset[str] | None = None  # this Node and its substitutes, unless excluded; None: all
    staying: frozenset[str] = frozenset()  # the substitutes that are not draining
    label_ignored: bool = False  # this Node and all of its substitutes have the label

    @property
    def withdrawn(self) -> bool:
        """Whether other Nodes take all traffic of Services with the traffic policy Cluster."""
        return self.excluded or (self.draining and bool(self.staying))

    def advertises(self, node: str, endpoints: Iterable[Endpoint], local: bool) -> bool:
        """Return whether this Node advertises an address. ``local``: its traffic policy is Local."""
        if not local:
            return not self.withdrawn and any(map(can_serve, endpoints))
        nodes = entry_nodes(endpoints, self.candidates)
        return node in nodes and not (self.draining and nodes & self.staying)

    def strands(self, node: str, endpoints: Iterable[Endpoint]) -> bool:
        """Return whether this Node's label leaves a Local address without a route."""
        if not self.excluded:
            return False
        endpoints = list(endpoints)
        return bool(entry_nodes(endpoints, {node})) and not entry_nodes(endpoints, self.candidates)


Roles = Mapping[tuple[str, int], Role]  # by type of address and IP version


class RoleFinder:
    """Computes a Node's roles under one set of policies. It caches the other Nodes' effective policies."""

    def __init__(self, policies: Iterable[Policy]) -> None:
        self._selectors = [
            (selector, policy)
            for policy in oldest_first(policies)
            if (selector := from_label_selector(policy.spec.node_selector, "spec.nodeSelector")) is not None
        ]
        self._by_labels: dict[bytes, Policy | None] = {}

    def roles(self, node: Node, policy: Policy, nodes: Collection[NodeFacts]) -> Roles:
        """Return the roles of ``node``, whose effective policy is ``policy``. Call it in a thread."""
        own = next((each for each in nodes if each.name == node.metadata.name), None)
        if own is None or not policy.spec.advertisements.service.ip_types:
            return {}
        self._by_labels = {each.raw_labels: self._policy_of(each) for each in nodes}
        # The cordon's taint outlasts the cordon, when other Nodes already rely on this one.
        draining = _may_drain(own, policy) and node.is_draining(policy.spec.drain_on_taints)
        others = [each for each in nodes if each is not own and not each.not_ready]
        return {
            (ip_type, version): _role(own, draining, self._substitutes(others, policy, ip_type, version))
            for ip_type in policy.spec.advertisements.service.ip_types
            for version in (ip.version for ip in own.transport_ips)
        }

    def _policy_of(self, node: NodeFacts) -> Policy | None:
        if node.raw_labels in self._by_labels:
            return self._by_labels[node.raw_labels]
        labels = node.labels
        if labels.get("kubernetes.io/os", "linux") != "linux":  # it runs no agent
            return None
        return next((policy for selector, policy in self._selectors if selector.matches(labels)), None)

    def _substitutes(
        self, others: Iterable[NodeFacts], own: Policy, ip_type: str, version: int
    ) -> list[tuple[NodeFacts, Policy]]:
        routers = _routers(own, version)
        covering = {
            policy.metadata.name
            for _, policy in self._selectors
            if ip_type in policy.spec.advertisements.service.ip_types and _routers(policy, version) >= routers
        }
        return [
            (node, policy)
            for node in others
            if (policy := self._policy_of(node))
            and policy.metadata.name in covering
            and any(ip.version == version for ip in node.transport_ips)
        ]


def _role(own: NodeFacts, draining: bool, substitutes: list[tuple[NodeFacts, Policy]]) -> Role:
    unlabeled = [(node, policy) for node, policy in substitutes if not node.excluded]
    label_ignored = own.excluded and not unlabeled
    if not label_ignored:
        substitutes = unlabeled
    excluded = own.excluded and bool(unlabeled)
    names = frozenset(node.name for node, _ in substitutes)
    staying = frozenset(node.name for node, policy in substitutes if not _may_drain(node, policy))
    return Role(draining, excluded, names if excluded else names | {own.name}, staying, label_ignored)


def _may_drain(node: NodeFacts, policy: Policy) -> bool:
    """With drainOnTaints enabled, a Node may withdraw its routes at any time, so no other relies on it."""
    drain = policy.spec.drain_on_taints
    return (node.cordoned or node.leaving) if drain is None else drain.enabled


def _routers(policy: Policy, version: int) -> set[IPAddress]:
    found = set()
    for peer in policy.spec.bgp_peers:
        with suppress(ValueError):  # Peering reports it
            found.add(ip_address(peer.address))
    return {each for each in found if each.version == version}
