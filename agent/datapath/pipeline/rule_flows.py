"""Translate a network policy rule into a conjunctive match (Antrea v2.7, feature NetworkPolicy).

The clauses are (from), (to) and, if the rule has ports, (service). Each alternative of a clause is one flow,
shared by all rules that use it. A packet that matches all clauses hits the rule's action flow (verdicts.py).
All Kubernetes policy rules share one priority; Antrea-native rules get theirs from priorities.py.

A Service is matched by the group that selected the endpoint. A rule applied to Services matches the
connection's original source, because the packet may have been SNATed by then.

This is the agent's hot path: 3,000 policies produce 15,000 flows. Rule-independent bytes are encoded once, in
``_Side``, so each flow costs only a few concatenations.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable, Iterator

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import Group
from agent.datapath.pipeline import packet_in_flows
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import NORMAL, Builder
from agent.datapath.pipeline.clauses import AddressClause, Groups, fragment_matches, service_matches
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.policy_tables import TABLES
from agent.datapath.pipeline.tables import Stage
from agent.datapath.pipeline.verdicts import Verdicts
from agent.net.model import Direction, NodeConfig, PolicyRule, ServiceName, ServicePort

# A flow that is shared by very many rules would not fit into a message (65,535 bytes, 16 per rule). Ids are
# divided into blocks; the clauses of a block also match on zero bits of a register that is always zero, which
# makes them flows of their own without changing what they mean.
BLOCK = 3500
MAX_BLOCKS = 1 << 16


class _Side:
    """The tables, verdicts and flow key prefixes shared by all rules of one direction."""

    def __init__(self, build: Builder, direction: Direction, node: NodeConfig) -> None:
        self.tables = TABLES[direction]
        self.verdicts = Verdicts(build, direction, node)
        self.head = build.key(self.tables.kubernetes, NORMAL)  # table and priority begin a flow's key
        self.default_head = build.key(self.tables.default, NORMAL)


class RuleFlows:
    """Builds the flows of policy rules, without side effects."""

    def __init__(self, build: Builder, node: NodeConfig, groups: Groups = lambda *_: ()) -> None:
        """Create the builder. ``groups`` returns a Service's current OpenFlow group IDs."""
        self._build = build
        self._userspace = node.userspace_datapath
        self._node_ports = node.proxy_all
        self._metered = node.meters
        self._sees_fragments = node.userspace_datapath
        self._cookie = build.cookie
        self._families = families(build.layout)
        self._sides = {direction: _Side(build, direction, node) for direction in Direction}
        self._sources = AddressClause(f.IPV4_SRC, f.IPV6_SRC, self._families, source=True)
        self._beginners = AddressClause(
            f.CT_NW_SRC, f.CT_IPV6_SRC, self._families, source=True, state=m.ct_state("+new")
        )
        self._destinations = AddressClause(
            f.IPV4_DST, f.IPV6_DST, self._families, source=False, groups=groups
        )

    def static(self) -> Iterator[Flow]:
        """Yield the flows that do not depend on any policy."""
        flow = self._build.flow
        for side in self._sides.values():
            first, priority = side.tables.entry(self._build.layout)
            for version in self._families:
                for state in ("-new+est", "-new+rel"):
                    yield flow(first, priority, m.ip(version), m.ct_state(state), goto=side.tables.metric)
        for destination in (r.TO_GATEWAY, r.TO_TUNNEL, r.TO_UPLINK):
            yield flow(
                t.INGRESS_SECURITY_CLASSIFIER,
                NORMAL,
                r.PKT_DESTINATION.match(destination),
                goto=t.INGRESS_METRIC,
            )
        yield flow(t.INGRESS_SECURITY_CLASSIFIER, NORMAL, r.HAIRPIN_MARK.match(1), goto=Stage.CONNTRACK)
        if self._node_ports and t.ANTREA_POLICY_INGRESS_RULE in self._build.layout:
            # Rules may be applied to the Service, so check external traffic even to a remote endpoint.
            for asked in (r.TO_NODE_PORT, r.TO_EXTERNAL):
                yield flow(
                    t.INGRESS_SECURITY_CLASSIFIER,
                    NORMAL + 1,
                    asked.match(1),
                    goto=t.ANTREA_POLICY_INGRESS_RULE,
                )
            itself = (r.HAIRPIN_MARK.match(1), r.PKT_SOURCE.match(r.FROM_POD))
            yield flow(t.INGRESS_SECURITY_CLASSIFIER, NORMAL + 2, *itself, goto=Stage.CONNTRACK)
            if self._userspace:
                # The Node's own connections are exempt, as on the kernel datapath. Source NAT leaves their
                # address unchanged, so an Allow rule would commit a duplicate and abort ovs-vswitchd.
                own = (r.TO_EXTERNAL.match(1), r.PKT_SOURCE.match(r.FROM_GATEWAY), r.FROM_LOCAL.match(1))
                yield flow(t.INGRESS_SECURITY_CLASSIFIER, NORMAL + 2, *own, goto=Stage.CONNTRACK)
        yield from packet_in_flows.flows(self._build, self._metered)
        if t.ANTREA_POLICY_INGRESS_RULE in self._build.layout:
            yield from packet_in_flows.dns_flows(self._build, self._metered)

    def dns_intercept_flows(self, rule: PolicyRule) -> list[Flow]:
        """Return the flows that intercept DNS responses to the rule's Pods."""
        flows: list[Flow] = []
        for port in rule.asking:
            flows.append(packet_in_flows.dns_pod_clause(self._build, port.number))
            if self._sees_fragments:
                flows += packet_in_flows.dns_fragment_flows(self._build, port.number)
            if packet_in_flows.always_holds_dns(rule):
                flows.append(packet_in_flows.dns_hold_flow(self._build, port.number))
        return list({flow.key: flow for flow in flows}.values())

    def groups(self) -> Iterator[Group]:
        """Return the groups that copy packets to the agent."""
        return packet_in_flows.groups(self._build.layout)

    @property
    def isolations(self) -> tuple[bytes, ...]:
        """Return the possible instructions of default-deny flows. Logging ones are last, to win a merge."""
        sides = self._sides.values()
        return tuple(side.verdicts.isolation(logged) for logged in (False, True) for side in sides)

    def check(self, rule: PolicyRule) -> None:
        """Raise ValueError if flows cannot express the rule's ports."""
        self._services(rule.services, service_matches)

    def rule(self, rule: PolicyRule, number: int | None, priority: int | None = None) -> list[Flow]:
        """Return all flows of a rule. Without a conjunction ID (``number``), return only its default-deny
        flows. ``priority`` is None for Kubernetes policies.
        """
        flows: list[Flow] = []
        side = self._sides[rule.direction]
        ingress = rule.direction is Direction.INGRESS
        if rule.isolated:
            cookie, head, body = self._cookie, side.default_head, side.verdicts.isolation(rule.enable_logging)
            isolated = self._destinations if ingress else self._sources
            flows += [Flow(head + match, cookie, body) for match in isolated.matches(rule.isolated)]
        if number is None or rule.action is None:
            return flows
        destinations = self._destinations.matches(rule.destinations)
        if not destinations and not rule.asking:
            return flows  # none of its Services is there
        table, head = side.tables.kubernetes, side.head
        if priority is not None:
            table = side.tables.of(rule.precedence)
            head = Flow.of(self._build.layout.number(table), priority, b"").key
        if rule.layer7:
            flows += side.verdicts.inspected(table, rule.enable_logging, number, priority or NORMAL)
        else:
            flows += side.verdicts.flows(table, rule.action, rule.enable_logging, number, priority)
        clauses = 3 if rule.services else 2
        block = number // BLOCK
        at_services = ingress and any(type(target) is ServiceName for target in rule.destinations)
        if at_services:
            beginners = self._beginners.matches(rule.sources)
            self._clause(flows, head, beginners, number, 1, clauses, block, m.match)
        else:
            self._clause(flows, head, self._sources.matches(rule.sources), number, 1, clauses, block)
        self._clause(flows, head, destinations, number, 2, clauses, block)
        if rule.services:
            self._clause(
                flows, head, self._services(rule.services, service_matches), number, 3, clauses, block
            )
            if self._sees_fragments:
                fragments = self._services(rule.services, fragment_matches)
                self._clause(flows, head, fragments, number, 3, clauses, block, m.match)
        return flows

    def _clause(
        self,
        flows: list[Flow],
        head: bytes,
        matches: Iterable[bytes],
        number: int,
        clause: int,
        clauses: int,
        block: int,
        join: Callable[[bytes, bytes], bytes] = operator.add,
    ) -> None:
        """Append one flow to ``flows`` for each match of a conjunction clause.

        A nonzero ``block`` adds a match on an always-zero register, so that fewer rules share each flow.
        ``join`` adds that match. Concatenation usually works, because OVS orders registers after most fields.
        """
        body, cookie = a.apply(a.conjunction(number, clause, clauses)), self._cookie
        if block == 0:
            flows += [Flow(head + match, cookie, body) for match in matches]
            return
        if block >= MAX_BLOCKS:
            raise ValueError(f"conjunction id {number} is too high: at most {BLOCK * MAX_BLOCKS} rules fit")
        zero = m.reg(r.ZERO, 0, block)
        flows += [Flow(head + join(match, zero), cookie, body) for match in matches]

    def _services(
        self, services: tuple[ServicePort, ...], matches: Callable[[ServicePort, int], Iterable[bytes]]
    ) -> list[bytes]:
        found: dict[bytes, None] = {}
        for service in services:
            for version in self._families:
                for match in matches(service, version):
                    found[match] = None
        return list(found)
