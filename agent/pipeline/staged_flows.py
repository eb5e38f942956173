"""Staged rules: a copy of a connection's first packet meets them in tables that decide nothing.

    first policy table ─┬─ copy ─▶ native ─▶ Kubernetes ─▶ default ─▶ StagedMetric ─▶ agent (np.log)
                        └─ the packet itself goes on to the rules that are enforced

What a staged rule would do depends on the enforced rules of the same pods, so these stand in the staged
tables too, under their own ids and priorities. A copy is counted for the staged rule that decides about it,
or that has passed it on to a rule that denies it. A node without staged rules has none of these flows.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Set
from dataclasses import replace
from typing import NamedTuple

from agent.model import Action, Address, Direction, IPAddress, NodeConfig, OFPort, PolicyRule, ServiceName
from agent.openflow.codec import actions as a
from agent.openflow.codec import fields as f
from agent.openflow.codec import match as m
from agent.openflow.codec.flow import KEY_LENGTH, Flow, conjunctions
from agent.openflow.packetins import CONTROLLER_ID, Category
from agent.pipeline import cookies
from agent.pipeline import registers as r
from agent.pipeline import tables as t
from agent.pipeline.building import LOW, MISS, NORMAL
from agent.pipeline.entry import families
from agent.pipeline.policy_tables import STAGED_TABLES, TABLES
from agent.pipeline.programmer import FlowProgrammer
from agent.pipeline.rule_flows import RuleFlows
from agent.pipeline.rule_parts import RuleParts
from agent.pipeline.telling import STAGED_METER, Disposition, meter

ISOLATION = 1 << 30  # in the place of a conjunction id: staged Kubernetes policies isolate the pod
NOT_TCP = 1 << 29  # beside a conjunction id, in a counter's number: what a layer 7 rule would reject


class _Placed(NamedTuple):
    """The arguments of ``RuleFlows.rule``."""

    rule: PolicyRule
    number: int | None
    priority: int | None


class StagedFlows:
    """Is told of all rules, and declares flows for those that staging concerns."""

    def __init__(
        self, programmer: FlowProgrammer, node: NodeConfig, rules: RuleFlows, parts: RuleParts, rate: int
    ) -> None:
        self._programmer = programmer
        self._build = programmer.builder(cookies.Category.NETWORK_POLICY)
        self._node = node
        self._rules = rules
        self._parts = parts
        self._meter = meter(STAGED_METER, rate)
        up = a.controller(CONTROLLER_ID, bytes((Category.STAGED,)))
        # The meter stands in the clone itself: only then does one that is full drop nothing but the copy.
        self._log = a.clone((a.meter(STAGED_METER) if node.meters else b"") + up)
        self._enforced: dict[str, _Placed] = {}
        self._staged: dict[str, _Placed] = {}
        self._subjects: Counter[Address] = Counter()  # of staged rules
        self._followed: Set[Address] = frozenset()  # whose enforced rules are mirrored
        self._at_services = False  # a Service is among them, whose endpoint any pod may be
        self._mirrored: set[str] = set()
        self._outdated: set[str] = set()  # enforced rules whose mirror has to be made, or to go
        self._changed = False  # staged rules, since ``step`` looked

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
        """A rule of either sort is gone."""
        if self._enforced.pop(rule_id, None) is not None and rule_id in self._mirrored:
            self._outdated.add(rule_id)
        if (gone := self._staged.pop(rule_id, None)) is not None:
            self._subjects.subtract(_subjects(gone.rule))
            self._changed = True

    def step(self) -> bool:
        """Declares a piece of what follows from the changes; False when nothing was left."""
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
        """The number of each counter (see ``counters.read_staged``) and a rule that it counts for.
        Policies that isolate one pod share its counter."""
        for rule, number, _ in self._staged.values():
            if number is not None:
                yield number, rule
                if rule.layer7:
                    yield NOT_TCP | number, replace(rule, action=Action.REJECT)
            for pod in rule.isolated:
                yield _isolation_number(pod), rule

    # --- which enforced rules are mirrored ---

    def _follow(self, subjects: Set[Address]) -> None:
        if self._staged:
            self._programmer.want("staged", list(self._static()))
            if self._node.meters:
                self._programmer.want_meter("staged", self._meter)
        else:
            self._programmer.drop("staged")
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
            yield self._counter(number, logged=rule.enable_logging or rule.action is not Action.ALLOW)
            if rule.layer7:
                rejected = (r.STAGED_RULE.match(number), r.DISPOSITION.match(Disposition.REJECT))
                flow = self._build.flow(t.STAGED_METRIC, NORMAL + 1, *rejected, do=(self._log,))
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
            do, goto = (), None
        return self._build.flow(table, priority, m.conj_id(number), *match, do=do, goto=goto)

    def _isolation(self, rule: PolicyRule, pod: Address) -> Iterator[Flow]:
        """Enforced isolation comes first: a pod that has it loses nothing by another policy."""
        tables = STAGED_TABLES[rule.direction]
        do: tuple[bytes, ...] = (r.DISPOSITION.load(Disposition.DROP),)
        if rule.staged:
            do += self._noted(_isolation_number(pod), TABLES[rule.direction].default)
            yield self._counter(_isolation_number(pod), logged=True)
        form = self._build.flow(tables.default, NORMAL + (not rule.staged), do=do, goto=tables.metric)
        for flow in self._rules.rule(replace(rule, action=None, isolated=frozenset((pod,))), None):
            yield Flow(form.key + flow.key[KEY_LENGTH:], form.cookie, form.body)

    def _noted(self, number: int, table: t.Table) -> tuple[bytes, ...]:
        return r.STAGED_RULE.load(number), r.PACKET_IN_TABLE.load(self._build.layout.number(table))

    def _counter(self, number: int, logged: bool) -> Flow:
        do = (self._log,) if logged else ()
        flow = self._build.flow(t.STAGED_METRIC, NORMAL, r.STAGED_RULE.match(number), do=do)
        return Flow(flow.key, flow.cookie | number, flow.body)


def _subjects(rule: PolicyRule) -> frozenset[Address]:
    """To whom it is applied: ports and Services on ingress, addresses or a machine's port on egress."""
    return rule.destinations if rule.direction is Direction.INGRESS else rule.sources


def _has_service(subjects: Set[Address]) -> bool:
    return ServiceName in map(type, subjects)


def _isolation_number(pod: Address) -> int:
    """The same after any restart. The addresses of a node's pods differ in their last 28 bits."""
    if isinstance(pod, OFPort):
        return ISOLATION | pod.number
    assert isinstance(pod, IPAddress)
    return ISOLATION | (1 if pod.version == 4 else 2) << 28 | int(pod) & 0xFFFFFFF
