"""Starts Traceflows and ends them, in one controller at a time: it can be started and stopped.

    ""  ──a tag is free──▶ Running ──the way is known──▶ Succeeded
                              └────time is over, or an agent says why not──▶ Failed

What the objects say is the state: a controller that starts finds the tags in use there.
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
from controller.externalips.objects import Objects
from controller.informers.inputs import Key
from controller.informers.tables import Table
from controller.informers.watches import Watches
from controller.status.writer import now_text
from controller.traceflow import outcome
from controller.traceflow.tags import Tags
from runtime import log
from runtime.backoff import Backoff
from runtime.workqueue import WorkQueue

logger = log.get("controller.traceflow")

WAITING: Final = f"waits for its turn: {len(TAGS)} Traceflows can run at once"
OVER: Final = (Phase.SUCCEEDED, Phase.FAILED)


def table(watches: Watches) -> Table[Traceflow]:
    """Added to what is followed."""
    return watches.add(Table(TRACEFLOWS, "Traceflow", Traceflow, lambda trace: trace))


class Assignment:
    """One run of it: whoever starts again makes a new one."""

    def __init__(self, client: RestClient, traces: Table[Traceflow]) -> None:
        self._table = traces
        self._objects = Objects(client, traces, Traceflow)
        self._tags = Tags()
        self._queue = WorkQueue(
            self._settle, expected=(ApiError, ConnectionFailed, msgspec.MsgspecError), complain=_complain
        )
        self._timers: dict[str, asyncio.TimerHandle] = {}

    async def run(self) -> None:
        """Never returns; cancel it, and nothing more is written."""
        patience = Backoff(initial=0.05, maximum=1)
        while not self._table.listed or self._table.missing:
            await patience.wait()
        with self._table.told(lambda key, old, new: self._queue.add(key[1])):
            known = sorted(self._table.heard.items(), key=_age)
            for (_, name), trace in known:
                if trace.phase == Phase.RUNNING:
                    self._tags.restore(name, trace.status.dataplane_tag)
            for (_, name), trace in known:
                if trace.phase not in OVER:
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
        elif trace.phase != Phase.RUNNING or self._tags.of(name) != trace.status.dataplane_tag:
            await self._start(trace)
        elif outcome.complete(trace):
            await self._end(trace, Phase.SUCCEEDED, outcome.ending(trace))
        elif (left := _seconds_left(trace)) <= 0:
            await self._end(trace, Phase.FAILED, outcome.silence(trace))
        else:
            self._timers[name] = asyncio.get_running_loop().call_later(left, self._queue.add, name)

    async def _start(self, trace: Traceflow) -> None:
        tag = self._tags.take(trace.metadata.name)
        if tag:
            status = {"phase": Phase.RUNNING, "startTime": now_text(), "dataplaneTag": tag}
            await self._write(trace, reason=None, results=None, capturedPacket=None, **status)
        elif trace.status.reason != WAITING:
            await self._write(trace, reason=WAITING)

    async def _end(self, trace: Traceflow, phase: Phase, reason: str) -> None:
        await self._write(trace, phase=phase, reason=reason or None, dataplaneTag=None)
        self._queue.add(trace.metadata.name)  # its tag is free

    async def _write(self, trace: Traceflow, **status: Any) -> None:
        await self._objects.patch(trace, {"status": status}, "status")


def _age(item: tuple[Key, Traceflow]) -> tuple[str, str]:
    return item[1].metadata.creation_timestamp, item[0][1]


def _seconds_left(trace: Traceflow) -> float:
    """The status names a whole second, and the trace may have begun at its end."""
    text = trace.status.start_time or trace.metadata.creation_timestamp
    try:
        passed = datetime.now(UTC) - datetime.fromisoformat(text)
    except (TypeError, ValueError):  # TypeError: it names no time zone
        return 0.0
    return trace.spec.seconds + 1 - passed.total_seconds()


def _complain(name: str, error: Exception) -> None:
    if isinstance(error, ApiError) and error.status in (404, 409):
        return  # it has changed meanwhile, or gone: the watch says how
    logger.warning("Cannot write the status of Traceflow %s: %s", name, error)
