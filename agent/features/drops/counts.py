"""Add up the drop counters of Open vSwitch and nftables, which restart with their flows and rules.

Each source starts at zero with its first reading. What it had counted before belongs to the previous agent.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter

from agent.datapath.openflow.codec.descriptions import flow_records
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.tables import DROPPED
from agent.host.nft_drops import DropRule, read_counters
from apis.antrea.drops import BY_CODE, DropReason

_BY_MATCH = {r.DROP_REASON.match(code): reason for code, reason in BY_CODE.items()}


class SwitchDrops:
    """Reads the table Dropped, which has one flow for each reason however many flows drop."""

    def __init__(self, programmer: FlowProgrammer) -> None:
        self.totals = Counter[DropReason]()
        self._programmer = programmer
        self._last: dict[DropReason, int] = {}
        self._read_at: float | None = None
        self._reconnected = False

    async def note_reconnected(self) -> None:
        """Take young flows for new ones. Otherwise, a flow that was added again has kept its count."""
        self._reconnected = True

    async def read(self) -> None:
        """Update the totals. Raises ProgrammerError, OpenFlowError."""
        asked, reconnected = time.monotonic(), self._reconnected
        for part in await self._programmer.describe(DROPPED, Category.DEFAULT):
            for record in flow_records(part):
                if (reason := _BY_MATCH.get(record.flow.match)) is None:
                    continue
                if self._read_at is not None:
                    before = self._last.get(reason, 0)
                    is_new = (reconnected and asked - record.age > self._read_at) or record.packets < before
                    self.totals[reason] += record.packets - (0 if is_new else before)
                self._last[reason] = record.packets
        self._read_at = time.monotonic()
        if reconnected:
            self._reconnected = False


class HostDrops:
    """Reads the drop rules of the agent's nftables tables."""

    def __init__(self) -> None:
        self.totals = Counter[DropReason]()
        self._last: dict[DropRule, int] | None = None
        self._lock = asyncio.Lock()

    async def read(self, only: str = "") -> None:
        """Update the totals from all tables, or ``only`` from one. Raises OSError."""
        async with self._lock:
            if self._last is None:
                self._last = await asyncio.to_thread(read_counters)
                return
            found = await asyncio.to_thread(read_counters, only)
            for rule, packets in found.items():
                before = self._last.get(rule, 0)
                self.totals[rule.reason] += packets - before if packets >= before else packets
            others = {rule: packets for rule, packets in self._last.items() if only not in ("", rule.table)}
            self._last = others | found
