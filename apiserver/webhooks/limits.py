"""Share memory and CPU fairly among webhook clients.

Webhook paths are unauthenticated, but kube-apiserver must not wait. It is recognized by its address, from
which it also sends aggregated requests with the front proxy certificate. Such known addresses have priority
and their own worker. Among the others, the one holding the most memory is evicted first, and the one with the
least work time runs next. Clients behind one address, such as SNATed Pods, share its quota.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Final, TypeVar

from aiohttp import web

from apiserver.connections.limits import source
from apiserver.errors import too_many_requests
from runtime import garbage

TOTAL: Final = 128 * 1024 * 1024
LEAST: Final = 64 * 1024  # minimum bytes charged per review
PATIENCE: Final = 5.0  # seconds: as long as kube-apiserver waits for our webhooks
ARRIVAL: Final = 15.0  # seconds allowed for receiving the body
_REMEMBERED: Final = 1024  # most addresses whose work time is tracked

T = TypeVar("T")


class Worker:
    """Runs long jobs one at a time, preferring the address that has used the least time."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._seconds: dict[str, float] = {}  # work time by address
        self._waiting: dict[asyncio.Future[None], str] = {}  # oldest first
        self._busy = False

    @asynccontextmanager
    async def turn(self, who: str) -> AsyncIterator[None]:
        if self._busy:
            waiter = asyncio.get_running_loop().create_future()
            self._waiting[waiter] = who
            try:
                await waiter
            except asyncio.CancelledError:
                if waiter in self._waiting:
                    del self._waiting[waiter]
                else:
                    self._next()  # pass on the slot that was already granted
                raise
        self._busy = True
        began = self._clock()
        try:
            yield
        finally:
            if who not in self._seconds and len(self._seconds) >= _REMEMBERED:
                self._seconds.clear()
            self._seconds[who] = self._seconds.get(who, 0.0) + self._clock() - began
            self._next()

    def _next(self) -> None:
        waiting = [waiter for waiter in self._waiting if not waiter.done()]
        self._busy = bool(waiting)
        if waiting:
            following = min(waiting, key=lambda one: self._seconds.get(self._waiting[one], 0.0))
            del self._waiting[following]
            following.set_result(None)


@dataclass(slots=True, eq=False)
class Reservation:
    """A review's memory reservation, from its request headers to its response."""

    who: str
    known: bool
    size: int
    worker: Worker
    scope: asyncio.Timeout = field(default_factory=lambda: asyncio.timeout(None))
    working: bool = False

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """Acquire the worker for a long job. The request can then no longer be evicted to free memory."""
        async with self.worker.turn(self.who):
            self.working = True
            yield

    async def in_thread(self, function: Callable[..., T], *arguments: object) -> T:
        """Run a job in a thread. Holds the worker until the thread ends, even if cancelled, to
        bound memory.
        """
        async with self.turn():
            work = asyncio.ensure_future(asyncio.to_thread(_call_without_gc, function, *arguments))
            try:
                return await asyncio.shield(work)
            except asyncio.CancelledError:
                await asyncio.wait([work])
                raise


def _call_without_gc(function: Callable[..., T], *arguments: object) -> T:
    # The collector would repeatedly scan 100,000 new lists and block the event loop. Decoding 3 MiB is twice
    # as fast without it.
    with garbage.paused():
        return function(*arguments)


class BodyBudget:
    """Limits the total memory of review bodies: ``async with budget.room(request, limit) as stay: …``.

    ``known`` returns whether an address belongs to a front proxy.
    """

    def __init__(self, total: int = TOTAL, patience: float = PATIENCE) -> None:
        self.known: Callable[[str], bool] = lambda address: False
        self._total = total
        self._patience = patience
        self._workers = {True: Worker(), False: Worker()}
        self._stays: dict[Reservation, None] = {}  # oldest first
        self._held: Counter[str] = Counter()  # bytes by source address
        self._waiting: dict[asyncio.Future[None], Reservation] = {}
        self.held = 0

    @asynccontextmanager
    async def room(self, request: web.BaseRequest, limit: int) -> AsyncIterator[Reservation]:
        """Reserve memory before reading a body: its Content-Length, or ``limit`` without one.

        Raises 429 if no memory is freed in time, or if another request evicts this one.
        """
        size = limit if request.content_length is None else min(request.content_length, limit)
        transport = request.transport
        who = source(transport.get_extra_info("peername") if transport is not None else None)
        known = self.known(who)
        stay = Reservation(who, known, max(size, LEAST), self._workers[known])
        try:
            async with asyncio.timeout(self._patience):
                while not self._make_room(stay):
                    await self._change(stay)
        except TimeoutError:
            raise too_many_requests() from None
        self._stays[stay] = None
        self._count(stay, stay.size)
        try:
            async with stay.scope:
                yield stay
        except TimeoutError:
            if stay.scope.expired():
                raise too_many_requests() from None
            raise
        finally:
            self._leave(stay)

    def _count(self, stay: Reservation, size: int) -> None:
        self.held += size
        self._held[stay.who] += size
        if not self._held[stay.who]:
            del self._held[stay.who]

    def _make_room(self, stay: Reservation) -> bool:
        while self.held + stay.size > self._total:
            victim = self._victim(stay)
            if victim is None:
                return False
            victim.scope.reschedule(0)
            self._leave(victim)
        return True

    def _victim(self, stay: Reservation) -> Reservation | None:
        """Choose a webhook request to abort to free memory, from the untrusted address that holds the most.

        A request from another untrusted address may displace it only if that address would still hold less.
        """
        strangers = [one for one in reversed(self._stays) if not one.known and not one.working]
        most = max(strangers, key=lambda one: self._held[one.who], default=None)
        if most is None or stay.known or self._held[most.who] > self._held[stay.who] + stay.size:
            return most
        return None

    def _leave(self, stay: Reservation) -> None:
        if stay not in self._stays:
            return
        del self._stays[stay]
        self._count(stay, -stay.size)
        # Wake all waiters in priority order.
        for waiter in sorted(self._waiting, key=lambda one: self._claim(self._waiting[one])):
            if not waiter.done():
                waiter.set_result(None)

    def _claim(self, stay: Reservation) -> tuple[bool, int]:
        return not stay.known, self._held[stay.who]

    async def _change(self, stay: Reservation) -> None:
        waiter = asyncio.get_running_loop().create_future()
        self._waiting[waiter] = stay
        try:
            await waiter
        finally:
            del self._waiting[waiter]
