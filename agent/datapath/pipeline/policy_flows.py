"""Track the desired network policy rules, and assign their conjunction IDs and priorities.

IDs and Antrea-native priorities depend on arrival order, so both are persisted. Inserting a rule may move
others to new priorities. Their flows are rebuilt once, just before the next commit, so the switch always
receives a consistent order.

Rules that select a Service are rebuilt likewise when its groups change. They are sent in the same bundle as
the Service's own flows, so no packet can bypass them.
"""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import replace
from typing import Protocol

from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.packetins import RATE
from agent.datapath.pipeline.building import LOW, NORMAL
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.full_table import FullTable
from agent.datapath.pipeline.ids import ConjunctionIds
from agent.datapath.pipeline.namespace_meters import NamespaceMeters
from agent.datapath.pipeline.packet_in_flows import (
    DNS_METER,
    FRAGMENT_METER,
    POLICY_METER,
    TRACEFLOW_METER,
    meter,
)
from agent.datapath.pipeline.policy_tables import TABLES
from agent.datapath.pipeline.priorities import BASELINE, RULES, PrioritiesExhausted, RulePriorities
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.retired_counters import RetiredCounters
from agent.datapath.pipeline.rule_flows import RuleFlows
from agent.datapath.pipeline.rule_info import RuleInfo, RuleInfoCache
from agent.datapath.pipeline.rule_parts import RuleParts
from agent.datapath.pipeline.staged_flows import StagedFlows
from agent.net.model import Action, Address, NodeConfig, PolicyRule, Precedence, ServiceName
from runtime.pace import Pace
from runtime.quota import Usage

MOVES = 500  # priority changes processed per step
UNTIERED_DENY = NORMAL + 5  # above what Kubernetes policies allow (see agent.core.policies.fallback)


class ServiceGroups(Protocol):
    """Read access to the groups and flows that load-balance Services. Implemented by ``ServiceFlows``."""

    def groups(self, namespace: str, service: str) -> frozenset[int]:
        """Return the group IDs by which ``toServices`` rules match packets to a Service."""

    def on_groups(self, callback: Callable[[str, str], None]) -> None:
        """Register a callback that gets a Service's namespace and name when its group IDs change."""

    def declared(self, namespace: str, service: str) -> tuple[list[Flow], list[int]] | None:
        """Return a Service's flows and group IDs, or None if this Node does not load-balance it."""


class PolicyFlows:
    """Declares the flows of policy rules; ``programmer.commit()`` installs all that was set as one bundle."""

    def __init__(
        self,
        programmer: FlowProgrammer,
        node: NodeConfig,
        ids: ConjunctionIds,
        priorities: RulePriorities | None = None,
        packet_in_rate: int = RATE,
        services: ServiceGroups | None = None,
    ) -> None:
        """Start with no rules. ``packet_in_rate`` is the meters' limit in packets per second.

        ``services`` provides the OpenFlow groups of Services. It is None if AntreaProxy is disabled.
        """
        self._programmer = programmer
        self._parts = RuleParts(programmer)
        self._ids = ids
        self._priorities = priorities if priorities is not None else RulePriorities()
        groups = services.groups if services is not None else lambda *_: frozenset[int]()
        self._rules = RuleFlows(programmer.builder(Category.NETWORK_POLICY), node, groups)
        self._native: dict[str, PolicyRule] = {}  # the rules that have a precedence
        self._full: dict[str, FullTable] = {}  # tables that have run out of priorities, by name
        self.on_failures: Callable[[], None] = lambda: None  # ``failures`` may have changed, for any rule
        numbers = [POLICY_METER, TRACEFLOW_METER, DNS_METER]
        if node.userspace_datapath:
            numbers.append(FRAGMENT_METER)
        self._meters = [meter(number, packet_in_rate) for number in numbers if node.meters]
        self.namespace_meters: NamespaceMeters | None = None
        self.rule_info = RuleInfoCache()
        # Called for each enforced layer 7 rule with flows; with None once it is deleted or no longer layer 7.
        self.on_layer7: Callable[[str, PolicyRule | None], None] = lambda *_: None
        # Called for each rule that gets flows, with its conjunction ID if any; with None on deletion.
        self.on_rule: Callable[[str, PolicyRule | None, int | None], None] = lambda *_: None
        self.rule_listeners: list[Callable[[str, PolicyRule | None, int | None], None]] = []  # likewise
        self.staged = StagedFlows(programmer, node, self._rules, self._parts, packet_in_rate)
        self.retired = RetiredCounters(programmer, self.staged)
        self.whole: asyncio.Event | None = None  # cleared while a policy is only partly declared
        programmer.interchangeable(self._rules.isolations)
        self._about: defaultdict[ServiceName, set[str]] = defaultdict(set)  # the rules about each Service
        self._outdated: set[str] = set()  # native rules whose flows must be rebuilt
        programmer.before_sending(ids.save)
        programmer.before_sending(self._priorities.save)
        programmer.complete_with(self.complete)
        if services is not None:
            services.on_groups(self._groups_changed)

    def use_meters(self, meters: NamespaceMeters) -> None:
        """Meter packet-ins by Namespace. Call it before the first rule is set."""
        self.namespace_meters = self.staged.namespace_meters = meters

    def isolation(self, rule: PolicyRule, pod: frozenset[Address]) -> list[Flow]:
        """Return the default-deny flows that a Kubernetes policy rule has for one of its Pods."""
        return self._rules.rule(replace(rule, action=None, isolated=rule.isolated & pod), None)

    def install_static(self) -> None:
        """Declare the policy-independent flows, groups and meters. They pass established connections, and
        skip ingress rules for traffic to the Node.
        """
        self._programmer.set_flows("policy", list(self._rules.static()))
        for group in self._rules.groups():
            self._programmer.want_group("policy", group)
        for limit in self._meters:
            self._programmer.want_meter("policy", limit)

    def set(self, rule: PolicyRule) -> None:
        """Declare or update a rule's flows. Call this again whenever its members change.

        Raises ValueError if flows cannot express the rule; its previous flows then stay.
        """
        # An FQDN rule keeps its ID even while none of its names is resolved.
        decides = rule.action is not None and rule.sources and (rule.destinations or rule.asking)
        if rule.precedence is not None:
            if TABLES[rule.direction].native not in self._programmer.layout and (
                rule.asking or (decides and not rule.precedence.is_baseline)
            ):
                raise ValueError(
                    "The feature gate AntreaPolicy is off on this Node: "
                    "Antrea-native policies deny traffic here, and allow none."
                )
            self._rules.check(rule)
            if rule.asking:  # even with no addresses yet, because interception is how they are learned
                self._programmer.set_flows(_dns_owner(rule.id), self._rules.dns_intercept_flows(rule))
                if self.namespace_meters is not None:
                    self.namespace_meters.set_dns(rule)
            if decides:
                self._set_native(rule)
            else:
                self._end(rule.id)
            return
        number = None
        if decides:
            number = self._ids.get(rule.id)
        elif rule.id in self._ids:
            self._retire(rule.id)
            self._release(rule.id)
        self._want(rule, number, None if rule.action in (Action.ALLOW, None) else UNTIERED_DENY)

    def failures(self, rule_id: str) -> list[object]:
        """Return why a rule is not installed as it was set, as of the last commit."""
        reasons = (table.failure(rule_id) for table in self._full.values())
        return [*self._programmer.failures(_owner(rule_id)), *filter(None, reasons)]

    def priority_usage(self, *, baseline: bool) -> Usage:
        """Return the OpenFlow priority usage of the ingress or the egress table, whichever is higher."""
        claims = {
            (rule.policy.namespace, rule.direction, rule.precedence)
            for rule in self._native.values()
            if rule.policy.namespace and rule.precedence and rule.precedence.is_baseline == baseline
        }
        tables = (each.default if baseline else each.native for each in TABLES.values())
        return Usage(
            max(self._priorities.used(table.name) for table in tables),
            (BASELINE if baseline else RULES).size,
            max(Counter(claim[:2] for claim in claims).values(), default=0),
        )

    def _want(self, rule: PolicyRule, number: int | None, priority: int | None) -> None:
        if self.namespace_meters is not None:
            self.namespace_meters.set(rule, number)
        if rule.staged:
            self.staged.set(_owner(rule.id), rule, number, priority)
        else:
            self._parts.want(_owner(rule.id), rule, lambda part: self._rules.rule(part, number, priority))
            self.staged.enforced(rule, number, priority)
        self.retired.note(rule)
        self.on_rule(rule.id, rule, number)
        for listener in self.rule_listeners:
            listener(rule.id, rule, number)
        if number is not None and (rule.enable_logging or rule.staged):
            self.rule_info.put(number, RuleInfo.of(rule, priority or LOW))

    def delete(self, rule_id: str) -> None:
        """Remove a rule's flows and release its ID and priority."""
        self._programmer.remove_owner(_dns_owner(rule_id))
        if self.namespace_meters is not None:
            self.namespace_meters.delete_dns(rule_id)
        self._end(rule_id)

    def _end(self, rule_id: str) -> None:
        for table in self._full.values():
            table.delete(rule_id)
        self._remove(rule_id)

    def _retire(self, rule_id: str) -> None:
        number = self._ids.get(rule_id) if rule_id in self._ids else None
        self.retired.retire(rule_id, number, self._parts.common_flows(_owner(rule_id)))

    def _remove(self, rule_id: str) -> None:
        self._retire(rule_id)
        self._parts.drop(_owner(rule_id))
        self.staged.delete(rule_id)
        if self.namespace_meters is not None:
            self.namespace_meters.delete(rule_id)
        self.on_rule(rule_id, None, None)
        for listener in self.rule_listeners:
            listener(rule_id, None, None)
        self._release(rule_id)
        self._priorities.release(rule_id)
        self._remember(rule_id, None)
        self._outdated.discard(rule_id)

    async def complete(self) -> None:
        """Finish all deferred flow updates. Does not yield to the event loop after the last check."""
        pace = Pace()
        while True:
            if not (self._step_full_tables() or self._priorities.make_room(MOVES)):
                self._outdated |= self._priorities.settle(MOVES)
                if self.whole is not None and not self.whole.is_set():
                    await self.whole.wait()
                elif self._outdated:
                    self._declare(self._native[self._outdated.pop()])
                elif not (self.staged.step() or self._parts.step()):
                    return
            if pace.due():
                await pace.yield_to_loop()

    def _release(self, rule_id: str) -> None:
        if rule_id in self._ids:
            self.rule_info.end(self._ids.get(rule_id))
            self._ids.release(rule_id)

    def _set_native(self, rule: PolicyRule) -> None:
        assert rule.precedence is not None
        table = _table(rule)
        for name, full in self._full.items():
            if name != table:
                full.delete(rule.id)
        if table not in self._full:
            try:
                self._install(rule.id, (rule, rule.precedence))
                return
            except PrioritiesExhausted:
                capacity = (BASELINE if rule.precedence.is_baseline else RULES).size
                rules = (each for each in self._native.values() if _table(each) == table)
                self._full[table] = FullTable(capacity, rules, self._priorities, self._install)
        if rule.id in self._native and _table(self._native[rule.id]) != table:
            self._remove(rule.id)
        self._full[table].set(rule)

    def _install(self, rule_id: str, placed: tuple[PolicyRule, Precedence] | None) -> None:
        """Declare a native rule at its priority, or remove its flows. Raises PrioritiesExhausted."""
        if placed is None:
            if rule_id in self._native:
                self._remove(rule_id)
            return
        rule, place = placed
        if self._native.get(rule_id) is rule and self._priorities.place(rule_id) == place:
            return
        self._priorities.set(rule_id, _table(rule), place)
        try:
            self._declare(rule)
        except Exception:
            self._remove(rule_id)  # its flows must not stay at a priority that it no longer holds
            raise
        self._outdated.discard(rule_id)
        self._remember(rule_id, rule)

    def _step_full_tables(self) -> bool:
        """Do one step of reassigning priorities in tables that have run out of them. Return False if idle."""
        for name, table in self._full.items():
            if table.pending:
                if not table.step():
                    if table.has_room:
                        del self._full[name]
                    self.on_failures()
                return True
        return False

    def _remember(self, rule_id: str, rule: PolicyRule | None) -> None:
        """Store a native rule (None removes it), update the Service index and notify ``on_layer7``."""
        before = self._native.pop(rule_id, None)
        for service in _services(before):
            self._about[service].discard(rule_id)
            if not self._about[service]:
                del self._about[service]
        for service in _services(rule):
            self._about[service].add(rule_id)
        if rule is not None:
            self._native[rule_id] = rule
        if rule is not None and rule.layer7 and not rule.staged:
            self.on_layer7(rule_id, rule)
        elif before is not None and before.layer7:
            self.on_layer7(rule_id, None)

    def _groups_changed(self, namespace: str, name: str) -> None:
        self._outdated |= self._about.get(ServiceName(namespace, name), set())

    def _declare(self, rule: PolicyRule) -> None:
        self._want(rule, self._ids.get(rule.id), self._priorities.of(rule.id))


def _table(rule: PolicyRule) -> str:
    return TABLES[rule.direction].of(rule.precedence).name


def _services(rule: PolicyRule | None) -> list[ServiceName]:
    return [target for target in rule.destinations if type(target) is ServiceName] if rule is not None else []


def _owner(rule_id: str) -> str:
    return f"rule/{rule_id}"


def _dns_owner(rule_id: str) -> str:
    return f"answers/{rule_id}"
