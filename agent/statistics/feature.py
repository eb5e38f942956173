"""Counts, and tells the controller and ``antctl get networkpolicystats``."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Set
from typing import Any

import msgspec

from agent.feature import Feature
from agent.localapi.answers import Query
from agent.model import Action, PolicyRule
from agent.openflow.connection import OpenFlowError
from agent.pipeline import counters
from agent.pipeline.client import ProgrammerError
from agent.pipeline.staged_flows import ISOLATION
from agent.policies.wire import rule_of
from agent.shared import Agent
from agent.statistics.reporter import LISTS, Reporter
from agent.statistics.totals import WOULD_ALLOW, WOULD_DROP, Rule, Totals
from apiserver.pace import paced
from client.errors import ApiError, ConnectionFailed
from runtime import log
from runtime.tasks import Supervisor

logger = log.get(__name__)

PERIOD = 7.0  # seconds; with what Open vSwitch takes to count, numbers are right within ten
ISOLATED = "(isolation)"  # in the place of a rule: what no rule of a staged Kubernetes policy allows


class PolicyStatistics(Feature):
    gates = ("NetworkPolicyStats",)
    on_external_nodes = True

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._totals = Totals(agent.settings.run_dir)
        self._reporter = Reporter(
            agent.node.name, agent.controller.current, self._totals.name, self._totals.rules
        )
        agent.policies.on_state(self._reporter.ask_again)
        self._all_are_new = self._totals.continued
        self.answers = {"/networkpolicystats": self._answer}

    def switch_is_empty(self) -> None:
        self._totals.begin({})
        self._all_are_new = True

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("policy-statistics", self._run)

    async def _run(self) -> None:
        complaint = ""
        while True:
            try:
                await self._count()
                complaint = ""
            except (
                ApiError,
                ConnectionFailed,
                OpenFlowError,
                ProgrammerError,
                msgspec.MsgspecError,
            ) as error:
                if str(error) != complaint:
                    logger.log(log.V(1), "Statistics of policies have to wait: %s", error)
                complaint = str(error)
            await asyncio.sleep(PERIOD)

    async def _count(self) -> None:
        switch = self.agent.switch
        counted = await counters.read(switch.programmer)
        if any(switch.policies.staged.counters()):
            staged = await counters.read_staged(switch.programmer)
            counted |= {-number: traffic for number, traffic in staged.items()}
        if not self._all_are_new:
            self._totals.begin(counted)
            self._all_are_new = True
        changed = await self._totals.add(counted, await self._meaning(self._totals.moved(counted)))
        for rule, packets, size in await self.agent.rules.counted():
            key = self._key(rule)
            self._totals.count(key, counters.Traffic(packets, packets, size))
            changed.add(key)
        policies = self.agent.policies
        if policies.synced.is_set():
            there = policies.cache.policies.values()
            self._totals.retain(
                (policy.reference.uid for policy in there),
                (policy.reference.uid for policy in there if policy.generation < 0),
            )
        if changed:
            await asyncio.to_thread(self._totals.save, self._totals.document())
        if policies.connected:
            await self._reporter.report(self._totals.rules, changed)
        else:
            self._reporter.note(self._totals.rules, changed)

    async def _meaning(self, counted: Set[int]) -> dict[int, set[Rule]]:
        """For whom these counters count."""
        if not counted:
            return {}
        ids, found = self.agent.switch.ids, defaultdict(set)
        async for rule in paced(list(self.agent.policies.reconciler.installed)):
            if rule.id in ids and ids.get(rule.id) in counted and rule.policy.type in LISTS:
                found[ids.get(rule.id)].add(self._key(rule))
        async for number, rule in paced(list(self.agent.switch.policies.staged.counters())):
            if -number in counted:
                key = Rule(WOULD_DROP, rule.policy.uid, ISOLATED) if number & ISOLATION else self._key(rule)
                found[-number].add(key)
        return found

    def _key(self, rule: PolicyRule) -> Rule:
        kind = rule.policy.type
        if rule.staged:
            kind = WOULD_ALLOW if rule.action is Action.ALLOW else WOULD_DROP
        written = self.agent.policies.cache.rule(rule_of(rule.id))
        return Rule(kind, rule.policy.uid, rule.name or (written.place if written else "(removed)"))

    async def _answer(self, query: Query) -> Any:
        references = {
            policy.reference.uid: policy.reference for policy in self.agent.policies.cache.policies.values()
        }
        return [
            {
                "type": references[rule.uid].type,
                "namespace": references[rule.uid].namespace,
                "name": references[rule.uid].name,
                "rule": rule.name,
                **traffic._asdict(),
                **({"staged": rule.type} if rule.staged else {}),
            }
            async for rule, traffic in paced(sorted(self._totals.rules.items()))
            if rule.uid in references
        ]
