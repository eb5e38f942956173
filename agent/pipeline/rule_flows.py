"""A rule of a network policy as flows (Antrea v2.7, feature NetworkPolicy): a conjunction.

(from) and (to) and, if the rule names ports, (service). Each alternative of a clause is one flow of the
rule's table, shared by all rules that have it; a packet for which all clauses of a conjunction hold meets the
action flow with its id (see agent.pipeline.verdicts). Kubernetes policies have no order: one priority serves
them all. Each rule of an Antrea-native policy has the priority that agent.pipeline.priorities gives it.

A Service is recognized by the group that has chosen an endpoint for the packet. Where a rule is applied to
Services instead of pods, its sources are those who began the connection: by then the packet may have another
source address.

This is the hot path of the agent: 3,000 policies are 15,000 flows. Everything that does not depend on the
rule is packed once, in ``_Side``; a rule costs a few joined bytes per flow.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable, Iterator

from agent.model import Direction, NodeConfig, PolicyRule, ServiceName, ServicePort
from agent.openflow.codec import actions as a
from agent.openflow.codec import fields as f
from agent.openflow.codec import match as m
from agent.openflow.codec.flow import Flow
from agent.openflow.codec.messages import Group
from agent.pipeline import registers as r
from agent.pipeline import tables as t
from agent.pipeline import telling
from agent.pipeline.building import NORMAL, Builder
from agent.pipeline.clauses import AddressClause, Groups, fragment_matches, service_matches
from agent.pipeline.entry import families
from agent.pipeline.policy_tables import TABLES
from agent.pipeline.tables import Stage
from agent.pipeline.verdicts import Verdicts

# A flow that is shared by very many rules would not fit into a message (65,535 bytes, 16 per rule). Ids are
# divided into blocks; the clauses of a block also match on zero bits of a register that is always zero, which
# makes them flows of their own without changing what they mean.
BLOCK = 3500
MAX_BLOCKS = 1 << 16


class _Side:
    """What the rules of one direction have in common."""

    def __init__(self, build: Builder, direction: Direction, node: NodeConfig) -> None:
        self.tables = TABLES[direction]
        self.verdicts = Verdicts(build, direction, node)
        self.head = build.flow(self.tables.kubernetes, NORMAL).key  # table and priority begin a flow's key
        self.default_head = build.flow(self.tables.default, NORMAL).key


class RuleFlows:
    """The flows of rules, without side effects."""

    def __init__(self, build: Builder, node: NodeConfig, groups: Groups = lambda *_: ()) -> None:
        """``groups``: the numbers of a Service's groups, as they are now."""
        self._build = build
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
        """The flows that are there without any policy."""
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
            # Whoever is asked from outside, also on another node: rules may be applied to the Service.
            for asked in (r.TO_NODE_PORT, r.TO_EXTERNAL):
                yield flow(
                    t.INGRESS_SECURITY_CLASSIFIER,
                    NORMAL + 1,
                    asked.match(1),
                    goto=t.ANTREA_POLICY_INGRESS_RULE,
                )
            itself = (r.HAIRPIN_MARK.match(1), r.PKT_SOURCE.match(r.FROM_POD))
            yield flow(t.INGRESS_SECURITY_CLASSIFIER, NORMAL + 2, *itself, goto=Stage.CONNTRACK)
        yield from telling.flows(self._build, self._metered)
        if t.ANTREA_POLICY_INGRESS_RULE in self._build.layout:
            yield from telling.dns_flows(self._build, self._metered)

    def asking(self, rule: PolicyRule) -> list[Flow]:
        """Answers of DNS servers to the rule's pods come to the agent first."""
        return [telling.answers_to(self._build, port.number) for port in rule.asking]

    def groups(self) -> Iterator[Group]:
        """And the groups."""
        return telling.groups(self._build.layout)

    @property
    def isolations(self) -> tuple[bytes, ...]:
        """The bodies of flows that isolate, those that say most at the end."""
        sides = self._sides.values()
        return tuple(side.verdicts.isolation(logged) for logged in (False, True) for side in sides)

    def rule(self, rule: PolicyRule, number: int | None, priority: int | None = None) -> list[Flow]:
        """All flows of a rule. ``number`` None: it decides on nothing, only its isolation counts.
        ``priority`` is that of the rule's place, None for Kubernetes policies."""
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
        if rule.precedence is not None:
            assert priority is not None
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
        """``join`` puts a register into a match: in OVS's order it stands behind everything that most clauses
        match on."""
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
