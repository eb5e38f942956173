"""Which rules of network policies are wanted, and under which ids and priorities.

A rule's conjunction id and, for Antrea-native policies, its OpenFlow priority depend on who came before, so
both are remembered on disk. When a rule needs room between two others, some of them get new priorities. Their
flows are declared anew when the next difference is taken, however often they have moved until then: what
goes to the switch is always one whole order.

So are the flows of rules about a Service when it gets other groups: they arrive in one bundle with the flows
that lead packets to the Service, and no packet comes between.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace

from agent.model import Address, NodeConfig, PolicyRule, ServiceName
from agent.openflow.codec.flow import Flow
from agent.openflow.packetins import RATE
from agent.pipeline.building import LOW
from agent.pipeline.cookies import Category
from agent.pipeline.ids import ConjunctionIds
from agent.pipeline.policy_tables import TABLES
from agent.pipeline.priorities import RulePriorities
from agent.pipeline.programmer import FlowProgrammer
from agent.pipeline.rule_flows import RuleFlows
from agent.pipeline.rule_parts import RuleParts
from agent.pipeline.staged_flows import StagedFlows
from agent.pipeline.telling import DNS_METER, POLICY_METER, TRACEFLOW_METER, meter
from agent.pipeline.told import ToldRule, ToldRules
from agent.proxy.parts import Flows as ServiceFlows
from apiserver.pace import Pace

MOVES = 500  # rules whose new priorities are written down at once


class PolicyFlows:
    """Declares the flows of policy rules; ``programmer.commit()`` installs all that was set as one bundle."""

    def __init__(
        self,
        programmer: FlowProgrammer,
        node: NodeConfig,
        ids: ConjunctionIds,
        priorities: RulePriorities | None = None,
        packet_in_rate: int = RATE,
        services: ServiceFlows | None = None,
    ) -> None:
        """``packet_in_rate``: how many packets a second may go to the agent, where there are meters.
        ``services`` knows the groups of Services; None: AntreaProxy is off, and no rule is about any."""
        self._programmer = programmer
        self._parts = RuleParts(programmer)
        self._ids = ids
        self._priorities = priorities if priorities is not None else RulePriorities()
        groups = services.groups if services is not None else lambda *_: frozenset[int]()
        self._rules = RuleFlows(programmer.builder(Category.NETWORK_POLICY), node, groups)
        self._native: dict[str, PolicyRule] = {}  # those that have a place in the order
        numbers = (POLICY_METER, TRACEFLOW_METER, DNS_METER) if node.meters else ()
        self._meters = [meter(number, packet_in_rate) for number in numbers]
        self.told = ToldRules()
        # Told of each enforced layer 7 rule that has flows; None: it has ended, or is one no more.
        self.on_layer7: Callable[[str, PolicyRule | None], None] = lambda *_: None
        # Told of each rule that gets flows, with its conjunction id if it has one; None: it has ended.
        self.on_rule: Callable[[str, PolicyRule | None, int | None], None] = lambda *_: None
        self.staged = StagedFlows(programmer, node, self._rules, self._parts, packet_in_rate)
        self.whole: asyncio.Event | None = None  # while it is not set, a policy lacks some of its rules
        programmer.interchangeable(self._rules.isolations)
        self._about: defaultdict[ServiceName, set[str]] = defaultdict(set)  # the rules about each Service
        self._outdated: set[str] = set()  # of the native rules, those whose flows are still as they were
        programmer.before_sending(ids.save)
        programmer.before_sending(self._priorities.save)
        programmer.complete_with(self.complete)
        if services is not None:
            services.on_groups(self._groups_changed)

    def isolation(self, rule: PolicyRule, pod: frozenset[Address]) -> list[Flow]:
        """The flows by which a rule of a Kubernetes policy isolates one of its pods."""
        return self._rules.rule(replace(rule, action=None, isolated=rule.isolated & pod), None)

    def install_static(self) -> None:
        """What holds without any policy: established connections pass, traffic to the node is no pod's
        ingress."""
        self._programmer.want("policy", list(self._rules.static()))
        for group in self._rules.groups():
            self._programmer.want_group("policy", group)
        for limit in self._meters:
            self._programmer.want_meter("policy", limit)

    def set(self, rule: PolicyRule) -> None:
        """The rule is to be enforced as it is now; called again for every change of its members.

        Raises ValueError for a rule that cannot be expressed; the flows it had before stay.
        """
        # A rule about names keeps its id while none of them has an address.
        decides = rule.action is not None and rule.sources and (rule.destinations or rule.asking)
        if rule.precedence is not None:
            if rule.asking:  # also while no name has an address: how else should it get one?
                self._programmer.want(_answers_owner(rule.id), self._rules.asking(rule))
            if decides:
                self._set_native(rule)
            else:
                self._end(rule.id)
            return
        number = None
        if decides:
            number = self._ids.get(rule.id)
        else:
            self._release(rule.id)
        self._want(rule, number, None)

    def _want(self, rule: PolicyRule, number: int | None, priority: int | None) -> None:
        if rule.staged:
            self.staged.set(_owner(rule.id), rule, number, priority)
        else:
            self._parts.want(_owner(rule.id), rule, lambda part: self._rules.rule(part, number, priority))
            self.staged.enforced(rule, number, priority)
        self.on_rule(rule.id, rule, number)
        if number is not None and (rule.enable_logging or rule.staged):
            self.told.put(number, ToldRule.of(rule, priority or LOW))

    def delete(self, rule_id: str) -> None:
        """The rule is gone."""
        self._programmer.drop(_answers_owner(rule_id))
        self._end(rule_id)

    def _end(self, rule_id: str) -> None:
        self._parts.drop(_owner(rule_id))
        self.staged.delete(rule_id)
        self.on_rule(rule_id, None, None)
        self._release(rule_id)
        self._priorities.release(rule_id)
        self._remember(rule_id, None)
        self._outdated.discard(rule_id)

    async def complete(self) -> None:
        """Declare what has become another. Between the last of it and the return nothing else runs."""
        pace = Pace()
        while True:
            if not self._priorities.make_room(MOVES):
                self._outdated |= self._priorities.settle(MOVES)
                if self.whole is not None and not self.whole.is_set():
                    await self.whole.wait()
                elif self._outdated:
                    self._declare(self._native[self._outdated.pop()])
                elif not (self.staged.step() or self._parts.step()):
                    return
            if pace.due():
                await pace.rest()

    def _release(self, rule_id: str) -> None:
        if rule_id in self._ids:
            self.told.end(self._ids.get(rule_id))
            self._ids.release(rule_id)

    def _set_native(self, rule: PolicyRule) -> None:
        assert rule.precedence is not None
        table = TABLES[rule.direction].of(rule.precedence)
        if table not in self._programmer.layout:
            raise ValueError(
                "The feature gate AntreaPolicy is off on this Node: Antrea-native policies are not enforced."
            )
        self._priorities.set(rule.id, table.name, rule.precedence)
        try:
            self._declare(rule)
        except Exception:
            self._stay(rule.id)
            raise
        self._outdated.discard(rule.id)
        self._remember(rule.id, rule)

    def _remember(self, rule_id: str, rule: PolicyRule | None) -> None:
        """From now on the native rule is this one; None: it has ended."""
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

    def _stay(self, rule_id: str) -> None:
        """A rule that cannot be expressed has the place of its flows: its old one, or none."""
        before = self._native.get(rule_id)
        if before is None:
            self.delete(rule_id)
            return
        assert before.precedence is not None
        table = TABLES[before.direction].of(before.precedence)
        self._priorities.set(rule_id, table.name, before.precedence)
        self._outdated.add(rule_id)

    def _declare(self, rule: PolicyRule) -> None:
        self._want(rule, self._ids.get(rule.id), self._priorities.of(rule.id))


def _services(rule: PolicyRule | None) -> list[ServiceName]:
    return [target for target in rule.destinations if type(target) is ServiceName] if rule is not None else []


def _owner(rule_id: str) -> str:
    return f"rule/{rule_id}"


def _answers_owner(rule_id: str) -> str:
    return f"answers/{rule_id}"
