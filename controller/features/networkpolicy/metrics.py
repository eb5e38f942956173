"""Export the number of policies that are not realized on all of their Nodes."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable

from apis.controlplane.records import PolicyRecord
from apis.record import Change
from controller.core.status.realization import Realization
from runtime.metrics import gauge
from runtime.pace import paced

INTERVAL = 30.0  # seconds between two counts
PHASES = ("Pending", "Realizing", "Failed")
UNREALIZED = gauge(
    "antrea_controller_unrealized_policies",
    "Policies that were not realized on all of their Nodes in two checks 30 seconds apart. The phase is "
    "`Pending`, `Realizing` or `Failed`.",
    "phase",
)


class UnrealizedPolicies:
    """Counts policies by phase. A realized policy is not checked again until it changes or fails.

    A policy counts only if the previous count found it unrealized too, so that a steady stream of changes
    does not look like one stuck policy.
    """

    def __init__(self, realization: Realization, record: Callable[[str], PolicyRecord | None]) -> None:
        self._realization = realization
        self._record = record
        self._changed: set[str] = set()
        self._unrealized: set[str] = set()

    def published(self, changes: Iterable[Change]) -> None:
        self._changed.update(each.new.name for each in changes if isinstance(each.new, PolicyRecord))

    def failed(self, policy: str) -> None:
        self._changed.add(policy)

    async def run(self) -> None:
        """Update the metric periodically until cancelled."""
        while True:
            await self.count()
            await asyncio.sleep(INTERVAL)

    async def count(self) -> None:
        candidates, self._changed = self._changed, set()
        candidates |= self._unrealized
        unrealized, counts = set[str](), Counter[str]()
        async for policy in paced(candidates):
            if (record := self._record(policy)) is not None and (phase := self._phase(record)) in PHASES:
                unrealized.add(policy)
                counts[phase] += policy in self._unrealized
        self._unrealized = unrealized
        for phase in PHASES:
            UNREALIZED.labels(phase).set(counts[phase])

    def _phase(self, record: PolicyRecord) -> str:
        if record.barred_by:
            return "Pending"
        return self._realization.summary(record.name, record.span, record.generation).phase
