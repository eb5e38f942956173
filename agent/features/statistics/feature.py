"""Collect per-rule traffic statistics for the controller and ``antctl get networkpolicystats``."""

from __future__ import annotations

import asyncio
import random
import time
from collections import defaultdict
from collections.abc import Iterator, Set
from typing import Any

import msgspec

from agent.core.api.handlers import Query
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.policies.wire import rule_of
from agent.core.providers import RuleCounters
from agent.datapath.openflow.connection import OpenFlowError
from agent.datapath.pipeline import counters, retired_counters
from agent.datapath.pipeline.client import ProgrammerError
from agent.datapath.pipeline.staged_flows import ISOLATION, rule_counters
from agent.features.statistics.reporter import LISTS, Reporter
from agent.features.statistics.totals import WOULD_ALLOW, WOULD_DROP, Rule, Totals
from agent.net.model import Action, PolicyRule
from client.errors import ApiError, ConnectionFailed
from runtime import log
from runtime.backoff import Backoff
from runtime.clustersize import period_factor
from runtime.health import Severity
from runtime.pace import paced
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

PERIOD = 7.0  # seconds; with what Open vSwitch takes to count, numbers are right within ten
ABSENT_RULES = 4096  # rules whose totals are kept after their policy has left the node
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
        agent.policies.on_state(self._reporter.recheck_controller)
        self._round = random.randrange(1 << 16)  # agents that start together report in different rounds
        self._all_are_new = self._totals.continued
        self._retired = agent.switch.policies.retired
        self._retired.enabled = True
        self._retired.on_retire = self._schedule_final_count
        self._loop = ReconcileLoop(
            "policy-statistics",
            self._reconcile,
            expected=(ApiError, ConnectionFailed, OpenFlowError, ProgrammerError, msgspec.MsgspecError),
            backoff=Backoff(PERIOD, PERIOD, jitter=0),
            resync=PERIOD,
            cooldown=min(PERIOD, retired_counters.DELAY),
            log_level=log.V(1),
            severity=Severity.WARNING,
        )
        self.api_handlers = {"/networkpolicystats": self._answer}

    def switch_is_empty(self) -> None:
        self._totals.begin({})
        self._all_are_new = True

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("policy-statistics", self._loop.run)

    def _schedule_final_count(self) -> None:
        """Count again as soon as the counters of removed rules are final."""
        if self._retired.pending.is_set():
            self._loop.trigger_after(retired_counters.DELAY)

    async def _reconcile(self) -> None:
        try:
            await self._count()
        finally:
            self._schedule_final_count()

    async def _count(self) -> None:
        switch, read_at = self.agent.switch, time.monotonic()
        counted = await counters.read(switch.programmer)
        if any(self._staged_counters()):
            staged = await counters.read_staged(switch.programmer)
            counted |= {-number: traffic for number, traffic in staged.items()}
        if not self._all_are_new:
            self._totals.begin(counted)
            self._all_are_new = True
        changed = await self._totals.add(counted, await self._meaning(self._totals.moved(counted)))
        counts = list(await self.agent.rules.counted())
        for feature in self.agent.every(RuleCounters):
            counts += feature.take_counts()
        for rule, packets, size in counts:
            key = self._key(rule)
            self._totals.count(key, counters.Traffic(packets, packets, size))
            changed.add(key)
        policies = self.agent.policies
        if policies.synced.is_set():
            there = policies.cache.policies.values()
            self._totals.retain(
                (policy.reference.uid for policy in there),
                (policy.reference.uid for policy in there if policy.generation < 0),
                ABSENT_RULES,
            )
        if changed:
            await asyncio.to_thread(self._totals.save, self._totals.document())
        self._reporter.note(self._totals.rules, changed)
        await self._retired.release(read_at)
        self._round += 1
        is_due = self._round % period_factor(self.agent.nodes.cluster_size()) == 0
        if is_due and policies.connected and not policies.reporter.is_postponed:
            await self._reporter.report(self._totals.rules, ())

    def _staged_counters(self) -> Iterator[tuple[int, PolicyRule]]:
        yield from self.agent.switch.policies.staged.counters()
        for retired in self._retired.rules:
            if retired.rule.staged:
                yield from rule_counters(retired.rule, retired.number)

    async def _meaning(self, counted: Set[int]) -> dict[int, set[Rule]]:
        """Map counter IDs (negative for staged rules) to the rules that they count for."""
        if not counted:
            return {}
        ids, found = self.agent.switch.ids, defaultdict(set)
        async for rule in paced(list(self.agent.policies.reconciler.installed)):
            if rule.id in ids and ids.get(rule.id) in counted and rule.policy.type in LISTS:
                found[ids.get(rule.id)].add(self._key(rule))
        async for retired in paced(list(self._retired.rules)):
            if retired.number is not None and retired.number in counted and retired.rule.policy.type in LISTS:
                found[retired.number].add(self._key(retired.rule))
        async for number, rule in paced(list(self._staged_counters())):
            if -number in counted:
                key = Rule(WOULD_DROP, rule.policy.uid, ISOLATED) if number & ISOLATION else self._key(rule)
                found[-number].add(key)
        return found

    def _key(self, rule: PolicyRule) -> Rule:
        kind = rule.policy.type
        if rule.staged:
            kind = WOULD_ALLOW if rule.action is Action.ALLOW else WOULD_DROP
        place = self.agent.policies.cache.place(rule_of(rule.id))
        return Rule(kind, rule.policy.uid, rule.name or place or "(removed)")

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
