"""Evaluate staged rules on a copy of each connection's first packet, in tables that enforce nothing.

    first policy table ─┬─ copy ─▶ native ─▶ Kubernetes ─▶ default ─▶ StagedMetric ─▶ agent (np.log)
                        └─ the original continues to the enforced rules

A staged rule's effect depends on the enforced rules of the same Pods, so these are mirrored into the staged
tables with their IDs and priorities. A copy counts for the staged rule that decides it, or that passes it to
a denying rule. A Node without staged rules has none of these flows.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Set
from dataclasses import replace
from typing import NamedTuple

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import KEY_LENGTH, Flow, conjunctions
from agent.datapath.openflow.packetins import CONTROLLER_ID, Category
from agent.datapath.pipeline import cookies
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import LOW, MISS, NO_DROP, NORMAL
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.namespace_meters import NamespaceMeters
from agent.datapath.pipeline.packet_in_flows import STAGED_METER, Disposition, meter
from agent.datapath.pipeline.policy_tables import STAGED_TABLES, TABLES
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.rule_flows import RuleFlows
from agent.datapath.pipeline.rule_parts import RuleParts
from agent.net.model import Action, Address, Direction, IPAddress, NodeConfig, OFPort, PolicyRule, ServiceName

ISOLATION = 1 << 30  # in the place of a conjunction id: staged Kubernetes policies isolate the pod
NOT_TCP = 1 << 29  # ORed with a conjunction ID: counts non-TCP traffic that a layer 7 rule would reject


class _Placed(NamedTuple):
    """A policy rule with its conjunction ID and OpenFlow priority."""

    rule: PolicyRule
    number: int | None
    priority: int | None


class StagedFlows:
    """Tracks all rules, and declares flows for staged rules and the enforced rules that they overlap."""

    def __init__(
        self, programmer: FlowProgrammer, node: NodeConfig, rules: RuleFlows, parts: RuleParts, rate: int
    ) -> None:
        self._programmer = programmer
        self._build = programmer.builder(cookies.Category.NETWORK_POLICY)
        self._node = node
        self._rules = rules
        self._parts = parts
        self._meter_holders: set[str] = set()
        self._meter = meter(STAGED_METER, rate)
        up = a.controller(CONTROLLER_ID, bytes((Category.STAGED,)))
        # The meter must be inside the clone, so that it drops only the copy.
        self._log = a.clone((a.meter(STAGED_METER) if node.meters else b"") + up)
        self.namespace_meters: NamespaceMeters | None = None
        self._enforced: dict[str, _Placed] = {}
        self._staged: dict[str, _Placed] = {}
        self._subjects: Counter[Address] = Counter()  # of staged rules
        self._followed: Set[Address] = frozenset()  # subjects whose enforced rules are mirrored
        self._at_services = False  # a subject is a Service, so any Pod may be affected
        self._mirrored: set[str] = set()
        self._outdated: set[str] = set()  # enforced rules whose mirror must be updated or removed
        self._changed = False  # staged rules changed since the last ``step``

    def set(self, owner: str, rule: PolicyRule, number: int | None, priority: int | None) -> None:
        """Declares the flows of a staged rule. Raises ValueError as ``RuleFlows.rule`` does."""
        self._want(owner, rule, number, priority)
        self.delete(rule.id)
        self._staged[rule.id] = _Placed(rule, number, priority)
        self._subjects.update(_subjects(rule))
        self._changed = True

    def enforced(self, rule: PolicyRule, number: int | None, priority: int | None) -> None:
        self._enforced[rule.id] = _Placed(rule, number, priority)
        if self._followed:
            self._outdated.add(rule.id)

    def delete(self, rule_id: str) -> None:
        """Remove a staged or enforced rule."""
        if self._enforced.pop(rule_id, None) is not None and rule_id in self._mirrored:
            self._outdated.add(rule_id)
        if (gone := self._staged.pop(rule_id, None)) is not None:
            self._subjects.subtract(_subjects(gone.rule))
            self._changed = True

    def step(self) -> bool:
        """Process one pending change. Return False if there was none."""
        if self._changed:
            self._changed = False
            self._subjects = +self._subjects
            self._follow(frozenset(self._subjects))
        elif self._outdated:
            self._mirror(self._outdated.pop())
        else:
            return False
        return True

    def counters(self) -> Iterator[tuple[int, PolicyRule]]:
        """Yield (counter ID, rule) for all staged rules, to interpret ``counters.read_staged``.

        Policies that isolate the same Pod share its default-deny counter.
        """
        for rule, number, _ in self._staged.values():
            yield from rule_counters(rule, number)

    def hold_meter(self, holder: str) -> None:
        """Keep the meter of staged rules' metric flows installed until every holder has released it."""
        self._meter_holders.add(holder)
        if self._node.meters:
            self._programmer.want_meter("staged meter", self._meter)

    def release_meter(self, holder: str) -> None:
        self._meter_holders.discard(holder)
        if not self._meter_holders:
            self._programmer.remove_owner("staged meter")

    # --- which enforced rules are mirrored ---

    def _follow(self, subjects: Set[Address]) -> None:
        if self._staged:
            self._programmer.set_flows("staged", list(self._static()))
            self.hold_meter("staged")
        else:
            self._programmer.remove_owner("staged")
            self.release_meter("staged")
        if subjects != self._followed:
            self._followed, self._at_services = subjects, _has_service(subjects)
            wanted = {key for key, placed in self._enforced.items() if self._concerns(placed.rule)}
            self._outdated |= wanted ^ self._mirrored

    def _concerns(self, rule: PolicyRule) -> bool:
        if not self._followed:
            return False
        subjects = _subjects(rule)
        return self._at_services or not self._followed.isdisjoint(subjects) or _has_service(subjects)

    def _mirror(self, rule_id: str) -> None:
        placed = self._enforced.get(rule_id)
        if placed is not None and self._concerns(placed.rule):
            self._mirrored.add(rule_id)
            self._want(f"mirror/{rule_id}", *placed)
        elif rule_id in self._mirrored:
            self._mirrored.remove(rule_id)
            self._parts.drop(f"mirror/{rule_id}")

    # --- the flows ---

    def _want(self, owner: str, rule: PolicyRule, number: int | None, priority: int | None) -> None:
        self._parts.want(owner, rule, lambda part: list(self._flows(part, number, priority)))

    def _static(self) -> Iterator[Flow]:
        flow, layout = self._build.flow, self._build.layout
        for direction, tables in STAGED_TABLES.items():
            first, priority = TABLES[direction].entry(layout)
            copied = r.INGRESS_COPIED if direction is Direction.INGRESS else r.EGRESS_COPIED
            copy = a.clone(r.STAGED_RULE.load(0) + a.resubmit(layout.number(tables.native)))
            do = (copied.load(1), copy, a.resubmit(layout.number(first)))
            # A client's packet that comes back from Suricata has met the egress rules before.
            once = (r.L7_BEHIND.match(0),) if direction is Direction.EGRESS else ()
            for version in families(layout):
                new = (m.ip(version), m.ct_state("+new+trk"), r.OPENING.match(0), *once)
                yield flow(first, priority + 2, *new, copied.match(0), do=do)
                if self._node.userspace_datapath:
                    untracked = (m.protocol(f.PROTO_SCTP, version), r.SCTP_REPLY.match(0))
                    yield flow(first, priority + 2, *untracked, copied.match(0), do=do)
            yield flow(tables.native, MISS, goto=tables.kubernetes)
            yield flow(tables.kubernetes, MISS, goto=tables.default)

    def _flows(self, rule: PolicyRule, number: int | None, priority: int | None) -> Iterator[Flow]:
        for pod in rule.isolated:
            yield from self._isolation(rule, pod)
        if number is None or rule.action is None:
            return
        table = STAGED_TABLES[rule.direction].of(rule.precedence)
        here = bytes((self._build.layout.number(table),))
        for flow in self._rules.rule(replace(rule, isolated=frozenset()), number, priority):
            if conjunctions(flow.body) is not None:
                yield Flow(here + flow.key[1:], flow.cookie, flow.body)
        priority = priority or LOW
        if rule.layer7:
            for version in families(self._build.layout):
                yield self._verdict(rule, number, priority + 1, m.protocol(f.PROTO_TCP, version))
        yield self._verdict(replace(rule, action=Action.REJECT) if rule.layer7 else rule, number, priority)
        if rule.staged:
            yield self._counter(rule, number, logged=rule.enable_logging or rule.action is not Action.ALLOW)
            if rule.layer7:
                rejected = (r.STAGED_RULE.match(number), r.DISPOSITION.match(Disposition.REJECT))
                flow = self._build.flow(t.STAGED_METRIC, NORMAL + 1, *rejected, do=(self._log_of(rule),))
                yield Flow(flow.key, flow.cookie | NOT_TCP | number, flow.body)

    def _verdict(self, rule: PolicyRule, number: int, priority: int, *match: bytes) -> Flow:
        assert rule.action is not None
        tables = STAGED_TABLES[rule.direction]
        table = tables.of(rule.precedence)
        do: tuple[bytes, ...] = ()
        goto: t.Table | None = tables.kubernetes if rule.action is Action.PASS else tables.metric
        if rule.action is not Action.PASS:
            do = (r.DISPOSITION.load(Disposition[rule.action.name]),)
        if rule.staged:
            do += self._noted(number, TABLES[rule.direction].of(rule.precedence))
        elif rule.action is Action.ALLOW:
            do, goto = (NO_DROP,), None
        return self._build.flow(table, priority, m.conj_id(number), *match, do=do, goto=goto)

    def _isolation(self, rule: PolicyRule, pod: Address) -> Iterator[Flow]:
        """Yield a Pod's default-deny flows for the staged tables. Enforced isolation has the higher priority,
        because staging changes nothing for a Pod that is already isolated.
        """
        tables = STAGED_TABLES[rule.direction]
        do: tuple[bytes, ...] = (r.DISPOSITION.load(Disposition.DROP),)
        if rule.staged:
            do += self._noted(_isolation_number(pod), TABLES[rule.direction].default)
            yield self._counter(rule, _isolation_number(pod), logged=True)
        form = self._build.flow(tables.default, NORMAL + (not rule.staged), do=do, goto=tables.metric)
        for flow in self._rules.rule(replace(rule, action=None, isolated=frozenset((pod,))), None):
            yield Flow(form.key + flow.key[KEY_LENGTH:], form.cookie, form.body)

    def _noted(self, number: int, table: t.Table) -> tuple[bytes, ...]:
        return r.STAGED_RULE.load(number), r.PACKET_IN_TABLE.load(self._build.layout.number(table))

    def _log_of(self, rule: PolicyRule) -> bytes:
        if self.namespace_meters is None or not rule.policy.namespace:
            return self._log
        return a.clone(b"".join(self.namespace_meters.actions(Category.STAGED, rule.policy.namespace)))

    def _counter(self, rule: PolicyRule, number: int, logged: bool) -> Flow:
        do = (self._log_of(rule) if logged else NO_DROP,)
        flow = self._build.flow(t.STAGED_METRIC, NORMAL, r.STAGED_RULE.match(number), do=do)
        return Flow(flow.key, flow.cookie | number, flow.body)


def rule_counters(rule: PolicyRule, number: int | None) -> Iterator[tuple[int, PolicyRule]]:
    """Yield (counter ID, rule) for a staged rule's own matches and for each Pod that it isolates."""
    if number is not None:
        yield number, rule
        if rule.layer7:
            yield NOT_TCP | number, replace(rule, action=Action.REJECT)
    for pod in rule.isolated:
        yield _isolation_number(pod), rule


def _subjects(rule: PolicyRule) -> frozenset[Address]:
    """Return the rule's targets: ports and Services for ingress; IPs or an external node's port for
    egress.
    """
    return rule.destinations if rule.direction is Direction.INGRESS else rule.sources


def _has_service(subjects: Set[Address]) -> bool:
    return ServiceName in map(type, subjects)


def _isolation_number(pod: Address) -> int:
    """Return a Pod's isolation counter ID, stable across restarts. Local Pod IPs differ in the low
    28 bits.
    """
    if isinstance(pod, OFPort):
        return ISOLATION | pod.number
    assert isinstance(pod, IPAddress)
    return ISOLATION | (1 if pod.version == 4 else 2) << 28 | int(pod) & 0xFFFFFFF
