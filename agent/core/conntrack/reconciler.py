"""Scan the conntrack tables, and correct the entries that a feature's check finds invalid."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Generic, Protocol, TypeVar

from msgspec.structs import replace

from agent.core.conntrack.entries import BRIDGE_ZONES, Check, Correction, Entry, Judge, Key, Table
from agent.core.conntrack.kernel import KernelTable
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline.results import ProgrammerError
from agent.host import conntrack
from agent.net.protocols import PROTO_TCP
from runtime import log, metrics
from runtime.backoff import Backoff
from runtime.loopclock import loop_time
from runtime.pace import Pace
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

RESYNC = 60.0  # seconds between scans without a request
MIN_PAUSE, MAX_PAUSE = 0.2, 8.0  # seconds after a scan
PAUSE_FACTOR = 4  # times its duration
RESET_TIME = 5.0  # seconds for which the peers of an ended TCP connection are woken
RETRY = 1.0  # seconds until a correction is checked
BATCH = 100  # corrections in one step of the event loop
# A host's entry with exactly this mark is outdated. No entry of OVS has it, because no source is 7.
OUTDATED = 0x0E61_000F
OUTDATED_INTERVAL = 2.0  # seconds

_ENDED = r.ENDED_MARK.mask
_CORRECTIONS = metrics.counter(
    "antrea_agent_conntrack_corrections_total",
    "Conntrack entries that the agent has corrected. The action is `delete` or `end`.",
    "action",
)

T = TypeVar("T")


class Waker(Protocol):
    """Provokes a packet from the peers of an ended TCP connection. Implemented by ``Resets``."""

    rate: int

    def wake(self, entry: Entry) -> int:
        """Return the number of packets sent."""


class Pending(Generic[T]):
    """Changes that the current state does not show. Each stays until a whole scan has seen it."""

    def __init__(self, reconciler: ConntrackReconciler) -> None:
        self._reconciler = reconciler
        self._added: dict[T, int] = {}  # with the number of scans begun by then

    def add(self, changes: Iterable[T]) -> None:
        if added := dict.fromkeys(changes, self._reconciler.begun):
            self._added |= added
            self._reconciler.request()

    def current(self) -> Collection[T]:
        finished = self._reconciler.finished
        self._added = {change: begun for change, begun in self._added.items() if begun >= finished}
        return self._added


@dataclass(eq=False)
class _Request:
    addresses: Collection[bytes]
    judge: Judge
    done: bool = False


async def _nothing() -> None:
    pass


class ConntrackReconciler:
    """Corrects the entries of the host and of the bridge.

    ``bridge`` is the bridge's table, unless that is the kernel's. ``wait_enforced`` returns when all
    declared flows apply to every packet, so that no invalid entry is created after a scan has begun.
    """

    def __init__(
        self,
        bridge: Table | None = None,
        waker: Waker | None = None,
        wait_enforced: Callable[[], Awaitable[None]] = _nothing,
    ) -> None:
        self.kernel = KernelTable()
        self.checks: list[Check] = []
        self.begun = self.finished = 0  # the numbers of the last scans
        self._bridge: Table = bridge or self.kernel
        self._tables: list[Table] = [self.kernel, bridge] if bridge else [self.kernel]
        self._waker = waker
        self._wait_enforced = wait_enforced
        self.synced = False  # set when all checks know their state
        self.starting = False  # set while OVS may have flows of a previous agent that no check knows
        self._ended_at: dict[Key, float] = {}  # TCP connections that are being reset
        self._requests: list[_Request] = []
        self._one_request = asyncio.Lock()
        self._loop = ReconcileLoop(
            "conntrack", self._reconcile, expected=(OSError, ProgrammerError), backoff=Backoff(0.5, 10),
            resync=RESYNC,
        )  # fmt: skip
        self._expects_outdated = False
        self.outdated_loop = ReconcileLoop(
            "conntrack-outdated", self._delete_outdated, expected=(OSError,), at_start=False
        )

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._loop.run(), name="scan conntrack")
            tasks.create_task(self.outdated_loop.run(), name="delete outdated conntrack entries")

    def request(self) -> None:
        """Schedule a scan, because a check may judge differently."""
        self._loop.trigger()

    async def on_ovs_restart(self) -> None:
        self._loop.trigger_now()  # the restored entries may be older than a correction

    def note_synced(self) -> None:
        """Record that all checks know their state, and that the previous agent's flows are gone."""
        self.synced, self.starting = True, False
        self.request()

    def expect_outdated(self, expected: bool) -> None:
        """Set whether rules of the host give entries the mark OUTDATED, which no event announces."""
        self._expects_outdated = expected
        if expected:
            self.outdated_loop.trigger()

    async def correct(self, addresses: Collection[bytes], judge: Judge) -> None:
        """Apply ``judge`` at once to the entries that have one of these addresses. Raises OSError.

        It may also see other entries. Concurrent calls share a scan.
        """
        if not addresses:
            return
        self._requests.append(own := _Request(addresses, judge))
        try:
            async with self._one_request:
                if not own.done:
                    requests = [each for each in self._requests if not each.done]
                    judges = [each.judge for each in requests]
                    await self._scan(lambda: judges, {ip for each in requests for ip in each.addresses})
                    for each in requests:
                        each.done = True
        finally:
            self._requests.remove(own)

    async def scan(self) -> None:
        """Apply all checks to all entries. Raises OSError and ProgrammerError."""
        self.begun = number = self.begun + 1
        starting = self.starting
        await self._wait_enforced()
        began = time.monotonic()
        if self.synced or self._judges():
            await self._scan(self._judges, release=self.synced)
        self._loop.cooldown = min(max(PAUSE_FACTOR * (time.monotonic() - began), MIN_PAUSE), MAX_PAUSE)
        if not starting:  # otherwise a check may have left its pending changes for later
            self.finished = number

    async def _reconcile(self) -> float | None:
        now, self._loop.cooldown = loop_time(), MIN_PAUSE
        self._ended_at = {key: at for key, at in self._ended_at.items() if now - at < RESET_TIME}
        await self.scan()
        return RESET_TIME if self._ended_at else None

    async def _delete_outdated(self) -> float | None:
        await asyncio.to_thread(conntrack.forget_marked, OUTDATED)
        return OUTDATED_INTERVAL if self._expects_outdated else None

    def _judges(self) -> list[Judge]:
        return [judge for check in self.checks if (judge := check.judge()) is not None]

    async def _scan(
        self, judges: Callable[[], list[Judge]], addresses: Collection[bytes] = (), release: bool = False
    ) -> None:
        """Correct entries. With ``release``, also delete the ended ones that no judge wants to end."""
        done, pace = Counter[Correction](), Pace()
        for table in self._tables:
            suspects: list[Entry] = []
            first_judges = judges()
            async with aclosing(table.scan(addresses)) as batches:
                async for entries in batches:
                    found = {id(each): each for each in entries if release and each.mark & _ENDED}
                    for judge in first_judges:
                        found |= {id(each): each for each in filter(judge, entries)}
                    suspects += found.values()
                    if pace.due():
                        await pace.yield_to_loop()
            for start in range(0, len(suspects), BATCH):
                done += await self._apply(table, suspects[start : start + BATCH], judges(), release)
                if pace.due():
                    await pace.yield_to_loop()
        for correction, count in done.items():
            _CORRECTIONS.labels(correction.name.lower()).inc(count)
        if done and not addresses:  # packets under way may create the entries again
            self._loop.trigger_after(RETRY)
        if done:
            level = log.V(2) if addresses else log.V(0)
            text = "Deleted %d invalid conntrack entries and ended %d connections"
            logger.log(level, text, done[Correction.DELETE], done[Correction.END])

    async def _apply(
        self, table: Table, entries: Sequence[Entry], judges: list[Judge], release: bool
    ) -> Counter[Correction]:
        """Judge the entries again, because the state may have changed during the scan, and correct them."""
        delete, end, wake = [], [], []
        for entry in entries:
            correction = max(filter(None, (judge(entry) for judge in judges)), default=None)
            if entry.zone not in BRIDGE_ZONES:
                if correction is Correction.END:
                    end.append(_in_bridge(entry))
                if correction:
                    delete.append(entry)
            elif not entry.mark & _ENDED:
                if correction:
                    (end if correction is Correction.END else delete).append(entry)
            elif release and entry.key in self._ended_at:
                wake.append(entry)
            elif correction is Correction.DELETE or (release and not correction):
                delete.append(entry)
        await self._bridge.mark_ended(end)
        deleted = await table.delete(delete)
        self._ended_at |= {each.key: loop_time() for each in end if each.protocol == PROTO_TCP}
        if self._waker is not None and (woken := sum(self._waker.wake(each) for each in (*end, *wake))):
            self._loop.trigger_after(RETRY)
            await asyncio.sleep(woken / self._waker.rate)
        return Counter({Correction.DELETE: deleted, Correction.END: len(end)})


def _in_bridge(entry: Entry) -> Entry:
    """Return the bridge's entry for a Pod's connection that the host has forwarded."""
    return replace(entry, zone=r.ZONE[entry.version], reply_to=entry.source, mark=0)
