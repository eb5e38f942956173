"""Split long work into time slices, so that it blocks the event loop for only a few milliseconds."""

from __future__ import annotations

import asyncio
import heapq
import time
from collections import OrderedDict, deque
from collections.abc import AsyncIterator, Callable, Hashable, Iterable, Iterator
from itertools import islice
from typing import TypeVar

from runtime import garbage

T = TypeVar("T")
Key = tuple[str, str]  # namespace and name
Row = TypeVar("Row", bound=tuple[object, ...])

SLICE_SECONDS = 0.005
SORTED_AT_ONCE = 2048
WAKE_AT_ONCE = 128
BEGIN_AT_ONCE = 8  # tasks that a Turnstile wakes for each slice
MAX_SLICES_AT_ONCE = 8  # for each kind of work; a health check needs about seven loop iterations
URGENT_SHARE = 2 / 3  # below 1, or two urgent jobs would keep lengthening each other's turns


class Pace:
    """Cuts a long loop into time slices: ``if pace.due(): await pace.yield_to_loop()``.

    A slice lasts ``seconds``, by default SLICE_SECONDS. A ``pause`` after each slice caps the loop's CPU use.
    """

    __slots__ = ("_pause", "_seconds", "_until")

    def __init__(self, seconds: float | None = None, pause: float = 0.0) -> None:
        self._seconds = SLICE_SECONDS if seconds is None else seconds
        self._pause = pause
        self._until = time.monotonic() + self._seconds

    def due(self) -> bool:
        return time.monotonic() >= self._until

    async def yield_to_loop(self) -> None:
        garbage.between_slices()
        await asyncio.sleep(self._pause)
        self._until = time.monotonic() + self._seconds


def _urgent_slices(waited: float) -> int:
    """Return how many slices an urgent job may use at once, after it has waited this long for its turn.

    The loop handles all ready requests in each iteration. With one slice per iteration, the reports of
    thousands of agents would delay a policy for seconds.
    """
    earned = int(waited * URGENT_SHARE / SLICE_SECONDS) if SLICE_SECONDS > 0 else 0
    return max(1, min(earned, MAX_SLICES_AT_ONCE))


class UrgentPace(Pace):
    """A Pace whose slices grow on a busy loop, so that its job keeps a share of the time."""

    __slots__ = ()

    async def yield_to_loop(self) -> None:
        garbage.between_slices()
        began = time.monotonic()
        await asyncio.sleep(self._pause)
        now = time.monotonic()
        self._until = now + self._seconds * _urgent_slices(now - began)


async def paced(things: Iterable[T], seconds: float | None = None) -> AsyncIterator[T]:
    """Iterate over ``things``, yielding to the event loop after each time slice (see `Pace`)."""
    pace = Pace(seconds)
    for thing in things:
        yield thing
        if pace.due():
            await pace.yield_to_loop()


async def run_steps(steps: Iterable[None]) -> None:
    """Run a generator to its end, yielding to the event loop after each time slice."""
    pace = Pace()
    for _ in steps:
        if pace.due():
            await pace.yield_to_loop()


def in_parts(keys: Iterable[T]) -> Iterator[list[T]]:
    rest = iter(keys)
    while part := list(islice(rest, SORTED_AT_ONCE)):
        yield part


def sorted_in_parts(keys: Iterable[Row]) -> Iterator[list[Row]]:
    """Sort incrementally, yielding batches; the first are empty. ``keys`` must not change meanwhile."""
    runs = []
    for part in in_parts(keys):
        runs.append(sorted(part))
        yield []
    yield from in_parts(heapq.merge(*runs))


async def in_order(keys: Iterable[Key]) -> list[Key]:
    """Sort a snapshot of the keys without blocking the event loop."""
    ordered: list[Key] = []
    async for part in paced(sorted_in_parts(list(keys))):
        ordered += part
    return ordered


class Turnstile:
    """Shares a time slice of each loop iteration among any number of tasks; the others wait in queues.

    The queues take turns. On a busy loop the slice grows, up to ``max_slices`` times its length.
    """

    def __init__(self, max_slices: int) -> None:
        self._max_slices = max_slices
        self._queues = OrderedDict[Hashable, OrderedDict[asyncio.Event, None]]()
        self._slices = 1
        self._until: float | None = None  # None: the slice starts at the next due()
        self._scheduled = False

    def due(self) -> bool:
        """Return whether this iteration's slice has ended."""
        now = time.monotonic()
        if self._until is None:
            self._until = now + SLICE_SECONDS * self._slices
            self._schedule()
        return now >= self._until

    async def enter(self, queue: Hashable = None) -> None:
        """Return at once if no task waits and time is left. Otherwise wait at the end of the queue."""
        if self._queues or self.due():
            await self.wait(queue)

    async def wait(self, queue: Hashable, *, first: bool = False) -> None:
        """Wait for a later slice. With ``first``, this queue has the next turn."""
        event, waiting = asyncio.Event(), self._queues.setdefault(queue, OrderedDict())
        waiting[event] = None
        if first:
            self._queues.move_to_end(queue, last=False)
        self._schedule()
        try:
            while True:
                await event.wait()
                event.clear()
                is_first = self._until is None
                if not self.due() or is_first:
                    return
        finally:
            del waiting[event]
            if waiting:
                self._queues.move_to_end(queue)
            else:
                del self._queues[queue]

    def _schedule(self) -> None:
        if not self._scheduled:
            self._scheduled = True
            asyncio.get_running_loop().call_soon(self._turn)

    def _turn(self) -> None:
        self._scheduled, self._until = False, None
        if not self._queues:
            self._slices = 1
            return
        # The loop runs callbacks in order, so the slice begins right before the woken tasks run.
        asyncio.get_running_loop().call_soon(self._begin_slice, time.monotonic())
        count = BEGIN_AT_ONCE * self._slices
        queues = list(islice(self._queues.values(), count))
        for waiting in queues:
            for event in islice(waiting, count // len(queues)):
                event.set()
        self._schedule()

    def _begin_slice(self, waiting_since: float) -> None:
        self._slices = min(_urgent_slices(time.monotonic() - waiting_since), self._max_slices)
        self._until = None


class WatchScheduler:
    """Shares the event loop among the watch streams of a process.

    One change, or a mass reconnect, can wake a thousand coroutines and stall all other work. So only a few
    run per loop iteration. Changes share one time slice and initial states another, so that neither starves
    the other. A started initial state finishes before the next begins, to save memory. On a busy loop, both
    slices grow.
    """

    def __init__(self) -> None:
        self._live: deque[Callable[[], None]] = deque()
        self._initial = Turnstile(MAX_SLICES_AT_ONCE)
        self._scheduled = False
        self._until: float | None = None  # None: the slice starts at the next due()

    def wake(self, call: Callable[[], None]) -> None:
        """Schedule a callback for an upcoming loop iteration. It must be fast and must not raise."""
        self._live.append(call)
        if not self._scheduled:
            self._schedule()

    async def begin(self) -> None:
        """Wait until this stream may start sending its initial state."""
        await self._initial.enter("new")

    def due(self, initial: bool = False) -> bool:
        """Return whether the current time slice for changes, or for initial states, has ended."""
        if initial:
            return self._initial.due()
        now = time.monotonic()
        if self._until is None:
            self._until = now + SLICE_SECONDS
        return now >= self._until

    async def yield_to_loop(self, initial: bool) -> None:
        """Wait for this stream's next time slice."""
        if initial:
            await self._initial.wait("started", first=True)
            return
        event = asyncio.Event()
        self._live.append(event.set)
        self._schedule()
        await event.wait()

    def _schedule(self) -> None:
        if self._scheduled:
            return
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:  # published before the loop runs, so no stream is waiting
            self._live.pop()()
            return
        self._scheduled = True
        loop.call_soon(self._turn, loop)

    def _turn(self, loop: asyncio.AbstractEventLoop, has_backlog: bool = False) -> None:
        waited = time.monotonic() - self._until if has_backlog and self._until is not None else 0.0
        try:
            for _ in range(_urgent_slices(waited)):
                self._until = None
                self._run_callbacks()
        finally:  # one failing callback must not stop all streams
            self._scheduled = bool(self._live)
            if self._scheduled:
                loop.call_soon(self._turn, loop, True)

    def _run_callbacks(self) -> None:
        for _ in range(min(WAKE_AT_ONCE, len(self._live))):
            self._live.popleft()()
            if self.due():
                break
