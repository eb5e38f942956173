"""Keep the metric flows of a removed rule until their final counters have been read.

Open vSwitch credits packets to flows up to a second late, and deleting a flow discards its counters. These
flows give no verdict: they match only packets that the rule had already allowed or denied.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterable
from typing import NamedTuple

from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.packetins import Category
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.staged_flows import StagedFlows
from agent.net.model import PolicyRule
from runtime.pace import Pace

DELAY = 1.5  # seconds after a rule's removal until its counters are final
MAX_RULES = 10_000  # if the counters cannot be read, the oldest are discarded


class RetiredRule(NamedTuple):
    rule: PolicyRule
    number: int | None  # its conjunction id
    since: float
    owner: str


class RetiredCounters:
    """Keeps the counting flows of removed rules. Inactive until the counters' reader sets ``enabled``."""

    def __init__(self, programmer: FlowProgrammer, staged: StagedFlows) -> None:
        self.enabled = False
        self.rules: deque[RetiredRule] = deque()  # the oldest first
        self.pending = asyncio.Event()  # set while there are any
        self.on_retire: Callable[[], None] = lambda: None
        self._programmer = programmer
        self._staged = staged
        self._live: dict[str, PolicyRule] = {}
        self._serial = 0
        layout, tables = programmer.layout, (t.EGRESS_METRIC, t.INGRESS_METRIC, t.STAGED_METRIC)
        self._tables = {layout.number(table) for table in tables if table in layout}

    def note(self, rule: PolicyRule) -> None:
        """Remember the installed version of a rule, to attribute its counters after it is removed."""
        if self.enabled:
            self._live[rule.id] = rule

    def retire(self, rule_id: str, number: int | None, flows: Iterable[Flow]) -> None:
        """Keep a deleted rule's metric flows installed. Call it before the rule's flows are removed."""
        rule = self._live.pop(rule_id, None)
        if rule is None or not (counting := [flow for flow in flows if flow.table in self._tables]):
            return
        self._serial += 1
        owner = f"retired counters/{self._serial}"
        # The programmer distinguishes owners' flows by object identity, so these must be copies.
        self._programmer.set_flows(owner, [Flow(flow.key, flow.cookie, flow.body) for flow in counting])
        if rule.staged:
            self._staged.hold_meter(owner)
            if self._staged.namespace_meters is not None and rule.policy.namespace:
                self._staged.namespace_meters.hold(owner, Category.STAGED, [rule.policy.namespace])
        self.rules.append(RetiredRule(rule, number, time.monotonic(), owner))
        self.pending.set()
        self.on_retire()
        if len(self.rules) > MAX_RULES:
            self._drop_oldest()

    def _drop_oldest(self) -> None:
        owner = self.rules.popleft().owner
        self._programmer.remove_owner(owner)
        self._staged.release_meter(owner)
        if self._staged.namespace_meters is not None:
            self._staged.namespace_meters.release(owner)

    async def release(self, read_at: float) -> None:
        """Remove the metric flows of deleted rules whose final counters were read at ``read_at``.

        Raises ProgrammerError.
        """
        pace, released = Pace(), False
        while self.rules and self.rules[0].since + DELAY <= read_at:
            self._drop_oldest()
            released = True
            if pace.due():
                await pace.yield_to_loop()
        if not self.rules:
            self.pending.clear()
        if released:
            await self._programmer.commit()
