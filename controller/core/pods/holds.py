"""Compute which connections of a new Pod the late Nodes could pass wrongly.

The generators read the graph, so run them with ``BatchProcessor.ask``.
"""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Callable, Generator, Iterable, Iterator, Set
from dataclasses import dataclass
from functools import partial
from typing import Final

from apis.addresses import from_bytes, to_bytes
from apis.controlplane import v1beta2_pb2 as pb
from apis.controlplane.holds import MAX_LATE_NODES, Claim, Hold, Ports
from apis.controlplane.records import SPAN_ONLY, GroupDelta, GroupRecord, PolicyRecord
from apis.record import Change
from apiserver.storage.selection import Selection
from apiserver.stores import Stores
from computation.flushing import NETWORK_POLICIES
from computation.graph import Graph
from computation.groups import APPLIED_TO_GROUPS
from computation.peers import PeerRule, addresses_of, denying_spans, peer_groups, peer_rules
from controller.core.pods.checkpoints import Checkpoints
from controller.core.pods.forwarded import ForwardedPorts

# Holds become coarser beyond these sizes, so that neither an outage nor one team's rules fill a switch.
MAX_PRECISE_NODES: Final = 16
MAX_PORTS: Final = 4  # ranges for one address
MAX_FORWARDED_PORTS: Final = 64  # ranges for a Node
MAX_NETWORKS: Final = 20_000  # for one Pod; beyond this it does not start

_ALL_TRAFFIC: Final = Ports("", 0, 0)


class Refused(Exception):
    """The Pod cannot start safely. The message says why."""


def _union(spans: Iterable[frozenset[str]]) -> frozenset[str]:
    """Return the union, without copying a span that contains all others."""
    largest, *others = sorted(spans, key=len, reverse=True)
    others = [span for span in others if span is not largest and not span <= largest]
    return largest.union(*others) if others else largest


@dataclass(slots=True)
class Exposure:
    """The Nodes whose rules may treat a new Pod wrongly until they have acknowledged ``version``."""

    version: int
    groups: dict[str, frozenset[str]]  # the Pod's address groups, with their Nodes
    denying: list[frozenset[str]]  # the Nodes of the policies that may deny the Pod
    stale: dict[str, frozenset[str]]  # other groups that may still have its addresses
    unknown: frozenset[str]  # the Nodes on which any group may have them

    def at_risk(self, among: Set[str] | None = None) -> frozenset[str]:
        """Return the Nodes that could pass a denied connection."""
        spans = [*self.denying, *self.stale.values(), self.unknown]
        return _union(spans if among is None else (span & among for span in spans))

    def concerned(self) -> frozenset[str]:
        """Return those Nodes, and the ones that could deny an allowed connection."""
        return _union([self.at_risk(), *self.groups.values()])

    def could_pass(self, node: str, rule: PeerRule) -> bool:
        if any(group in self.groups for group in rule.groups):
            return rule.may_deny
        return rule.may_allow and (
            node in self.unknown or any(node in self.stale.get(group, ()) for group in rule.groups)
        )


class HoldPlanner:
    def __init__(self, graph: Graph, stores: Stores, checkpoints: Checkpoints) -> None:
        self._graph = graph
        self._stores = stores
        self._pods, self._stale, self._progress = checkpoints.pods, checkpoints.stale, checkpoints.progress
        self.forwarded = ForwardedPorts()
        # By Node, with their forwarded ports. They are the same for all Pods.
        self._coarse: dict[str, tuple[frozenset[Ports], list[Hold]]] = {}
        checkpoints.listeners.append(self._invalidate)

    def published(self, changes: Iterable[Change]) -> None:
        for change in changes if self._coarse else ():
            before, after = (frozenset(each.span or () if each else ()) for each in (change.old, change.new))
            if change.resource == NETWORK_POLICIES:
                self._invalidate(before ^ after if change.delta is SPAN_ONLY else before | after)
            elif change.resource == APPLIED_TO_GROUPS and isinstance(change.delta, GroupDelta):
                self._invalidate(change.delta.nodes or ())

    def _invalidate(self, nodes: Iterable[str]) -> None:
        for node in nodes:
            self._coarse.pop(node, None)

    def exposure(self, node: str, claim: Claim) -> Generator[None, None, Exposure]:
        """Find the Nodes that concern a claim of ``node``. Raises Refused."""
        key, addresses = (claim.namespace, claim.name), [to_bytes(ip) for ip in claim.ips]
        endpoint = self._graph.pod(*key)
        if endpoint is None or endpoint.node != node or not self._graph.has_namespace(claim.namespace):
            raise Refused(f"antrea-controller does not know such a Pod on Node {node}, or its Namespace")
        for rival, address in self._pods.addresses.rivals(key, addresses).items():
            owner = self._graph.pod(*rival)
            assert owner is not None
            # The Pod's team reads this message, so it does not name the other Pod.
            raise Refused(f"another Pod on Node {owner.node} still has the address {from_bytes(address)}")
        groups = peer_groups(endpoint)
        stale: dict[str, frozenset[str]] = {}
        for address in addresses:
            for group, nodes in self._stale.groups(address):
                stale[group] = nodes.union(stale.get(group, ()))
        is_published = claim.version and set(addresses) <= set(addresses_of(endpoint))
        return Exposure(
            claim.version if is_published else sys.maxsize,
            groups,
            (yield from denying_spans(endpoint)),
            stale,
            frozenset() if claim.fresh else self._stale.unknown_nodes(),
        )

    def holds(
        self, node: str, claim: Claim, among: Set[str] | None = None
    ) -> Generator[None, None, tuple[Hold, ...]]:
        """Return the holds that a claim needs now, optionally only for some Nodes. Raises Refused."""
        exposure = yield from self.exposure(node, claim)
        late = list(self._progress.late(exposure.at_risk(among), exposure.version))
        if node in late and exposure.version == claim.version and not claim.held:
            late.remove(node)  # its agent waits for that version before it connects the Pod
        too_many = f"the agents of {len(late)} Nodes have not confirmed the Pod's address. Run antctl status"
        if len(late) > MAX_LATE_NODES:
            raise Refused(too_many)
        holds: list[Hold] = []
        coarse = len(late) > MAX_PRECISE_NODES
        ranges = self.forwarded.ranges(claim, coarse=coarse) if late else frozenset()
        for each in sorted(late):
            if not coarse:
                could_pass = partial(exposure.could_pass, each)
                holds += yield from self._for_node(each, could_pass, ranges, coarse=False)
                continue
            if each not in self._coarse or self._coarse[each][0] != ranges:
                found = yield from self._for_node(each, lambda _: True, ranges, coarse=True)
                self._coarse[each] = ranges, found
            holds += self._coarse[each][1]
        if sum(len(hold.networks) for hold in holds) > MAX_NETWORKS:
            raise Refused(too_many)
        return tuple(holds)

    def _for_node(
        self, node: str, could_pass: Callable[[PeerRule], bool], ranges: Set[Ports], *, coarse: bool
    ) -> Generator[None, None, list[Hold]]:
        """Return the holds for the targets of some rules. Coarse ones cover Pod CIDRs and all ports."""
        by_group = defaultdict[tuple[bool, str], set[Ports]](set)
        for _, stored in self._stores.items(NETWORK_POLICIES, Selection(node=node)):
            assert isinstance(stored.record, PolicyRecord)
            for rule in filter(could_pass, peer_rules(stored.record.body)):
                for group in rule.applied_to:
                    by_group[rule.ingress, group].update(rule.ports or (_ALL_TRAFFIC,))
            yield
        by_network = defaultdict[tuple[bool, str], set[Ports]](set)
        forwarded: set[Ports] = set()
        for (outgoing, group), ports in by_group.items():
            for member in self._members(group, node):
                is_pod = member.HasField("pod")
                for address in self._addresses(member):
                    cidr = self._pods.addresses.cidr_of(node, address) if coarse and is_pod else None
                    network = str(cidr or from_bytes(address))
                    by_network[outgoing, network] |= {_ALL_TRAFFIC} if coarse and is_pod else ports
                if outgoing and is_pod:
                    forwarded.update(ranges)
                    forwarded.update(self._pods.host_ports.get((member.pod.namespace, member.pod.name), ()))
            yield
        networks = defaultdict[tuple[bool, tuple[Ports, ...]], list[str]](list)
        for (outgoing, network), ports in sorted(by_network.items()):
            precise = _ALL_TRAFFIC not in ports and len(ports) <= MAX_PORTS
            networks[outgoing, tuple(sorted(ports)) if precise else ()].append(network)
        if len(forwarded) > MAX_FORWARDED_PORTS:
            forwarded = {Ports(each.protocol, 0, 65535) for each in forwarded}
        for address in self._node_addresses(node) if forwarded else ():
            networks[True, tuple(sorted(forwarded))].append(str(from_bytes(address)))
        return [Hold(node, outgoing, tuple(some), ports) for (outgoing, ports), some in networks.items()]

    def _members(self, group: str, node: str) -> Iterator[pb.GroupMember]:
        stored = self._stores.get(APPLIED_TO_GROUPS, ("", group))
        if stored is not None and isinstance(stored.record, GroupRecord):
            yield from pb.AppliedToGroup.FromString(b"".join(stored.record.members(node))).groupMembers

    def _addresses(self, member: pb.GroupMember) -> list[bytes]:
        if member.HasField("pod"):
            return addresses_of(self._graph.pod(member.pod.namespace, member.pod.name))
        if member.HasField("externalEntity"):
            entity = member.externalEntity
            return addresses_of(self._graph.entity(entity.namespace, entity.name))
        return self._node_addresses(member.node.name)  # none for a Service, whose peers are never Pods

    def _node_addresses(self, node: str) -> list[bytes]:
        return addresses_of(self._graph.node(node, secondary=True) or self._graph.node(node))
