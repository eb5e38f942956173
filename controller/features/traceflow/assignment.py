"""The leader-only task that starts and finishes Traceflows.

    ""  ──tag allocated──▶ Running ──path complete──▶ Succeeded
                              └────timeout or agent error──▶ Failed

All state is in the objects, from which a new leader restores the allocated tags.
"""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from typing import Any, Final

import msgspec

from apis.antrea.traceflows import TAGS, Phase, Traceflow
from client.errors import ApiError, ConnectionFailed
from client.resources import TRACEFLOWS
from client.rest import RestClient
from controller.core.informers.inputs import Key
from controller.core.informers.objects import Objects
from controller.core.informers.tables import Table
from controller.core.informers.watches import Watches
from controller.features.traceflow import outcome
from controller.features.traceflow.results import PodLookup, finalize
from controller.features.traceflow.tags import Tags
from runtime import log
from runtime.backoff import Backoff
from runtime.clock import now_text
from runtime.workqueue import WorkQueue

logger = log.get("controller.traceflow")

WAITING: Final = f"waits for its turn: {len(TAGS)} Traceflows can run at once"
LOCAL_RETENTION: Final = 3600  # seconds from its start for which a LocalTraceflow is kept
OVER: Final = (Phase.SUCCEEDED, Phase.FAILED)


def table(watches: Watches) -> Table[Traceflow]:
    """Create the Traceflow cache and register it with ``watches``."""
    return watches.add(Table(TRACEFLOWS, "Traceflow", Traceflow, lambda trace: trace))


class Assignment:
    """Reconciles Traceflows during one leadership term. Create a new instance for each term."""

    def __init__(
        self,
        client: RestClient,
        traces: Table[Traceflow],
        find_pod: PodLookup | None = None,
        tags: Tags | None = None,
    ) -> None:
        self._find_pod = find_pod
        self._table = traces
        self._objects = Objects(client, traces, Traceflow)
        self._client = client
        self._tags = tags or Tags()
        self._queue = WorkQueue(
            self._settle,
            name="traceflow-tags",
            expected=(ApiError, ConnectionFailed, msgspec.MsgspecError),
            complain=_complain,
        )
        self._timers: dict[str, asyncio.TimerHandle] = {}

    async def run(self) -> None:
        """Reconcile until cancelled."""
        patience = Backoff(initial=0.05, maximum=1)
        while not self._table.listed or self._table.missing:
            await patience.wait()
        with self._table.subscribed(lambda key, old, new: self._queue.add(key[1])):
            known = sorted(self._table.heard.items(), key=_age)
            for (_, name), trace in known:
                if trace.phase == Phase.RUNNING:
                    self._tags.restore(name, trace.status.dataplane_tag, trace.owner)
            for (_, name), trace in known:
                if trace.phase not in OVER or trace.owner:
                    self._queue.add(name)
            try:
                await self._queue.run()
            finally:
                for timer in self._timers.values():
                    timer.cancel()

    async def _settle(self, name: str) -> None:
        trace = self._objects.get(("", name))
        if (timer := self._timers.pop(name, None)) is not None:
            timer.cancel()
        if trace is None or trace.phase in OVER:
            self._tags.release(name)
            for other in self._tags.next():
                self._queue.add(other)
            if trace is not None and trace.owner:
                await self._expire(trace)
        elif trace.phase != Phase.RUNNING or self._tags.of(name) != trace.status.dataplane_tag:
            await self._start(trace)
        elif outcome.complete(trace):
            await self._end(trace, Phase.SUCCEEDED, outcome.ending(trace))
        elif (left := _seconds_left(trace, trace.spec.seconds)) <= 0:
            await self._end(trace, Phase.FAILED, outcome.silence(trace))
        else:
            self._timers[name] = asyncio.get_running_loop().call_later(left, self._queue.add, name)

    async def _start(self, trace: Traceflow) -> None:
        tag = self._tags.take(trace.metadata.name, trace.owner)
        if tag:
            status = {"phase": Phase.RUNNING, "startTime": now_text(), "dataplaneTag": tag}
            await self._write(trace, reason=None, results=None, capturedPacket=None, **status)
            return
        reason = f"waits for its turn: {self._tags.limit_message(trace.owner)}" if trace.owner else WAITING
        if trace.status.reason != reason:
            await self._write(trace, reason=reason)

    async def _expire(self, trace: Traceflow) -> None:
        """Delete a finished LocalTraceflow once its retention time has passed."""
        name = trace.metadata.name
        if (left := _seconds_left(trace, LOCAL_RETENTION)) > 0:
            self._timers[name] = asyncio.get_running_loop().call_later(left, self._queue.add, name)
        else:
            await self._client.delete(TRACEFLOWS.path(name), {"preconditions": {"uid": trace.metadata.uid}})

    async def _end(self, trace: Traceflow, phase: Phase, reason: str) -> None:
        results = await finalize(trace, self._find_pod)
        await self._write(
            trace, phase=phase, reason=reason or None, results=results or None, dataplaneTag=None
        )
        self._queue.add(trace.metadata.name)  # to release its tag

    async def _write(self, trace: Traceflow, **status: Any) -> None:
        await self._objects.patch(trace, {"status": status}, "status")


def _age(item: tuple[Key, Traceflow]) -> tuple[str, str]:
    return item[1].metadata.creation_timestamp, item[0][1]


def _seconds_left(trace: Traceflow, seconds: int) -> float:
    """Return the time left until ``seconds`` after the start, plus 1 s because startTime is truncated."""
    text = trace.status.start_time or trace.metadata.creation_timestamp
    try:
        passed = datetime.now(UTC) - datetime.fromisoformat(text)
    except (TypeError, ValueError):  # TypeError: it names no time zone
        return 0.0
    return seconds + 1 - passed.total_seconds()


def _complain(name: str, error: Exception) -> None:
    if isinstance(error, ApiError) and error.status in (404, 409):
        return  # changed or deleted concurrently; the watch will report it
    logger.warning("Cannot write the status of Traceflow %s: %s", name, error)
