"""Measure the largest Pod packet that reaches a target and returns.

Only replies count, so routers need not send ICMP errors. Probes travel inside tunnels and encryption, so the
result is a Pod MTU, whatever their overhead is.
"""

from __future__ import annotations

import asyncio
import random
import secrets
from collections.abc import Callable, Collection, Hashable
from contextlib import suppress
from typing import Generic, TypeVar

from agent.core.probing.icmp import NONCE_SIZE
from runtime.backoff import Backoff
from runtime.workqueue import WorkQueue

SMALLEST = 576  # bytes; the lowest defaultMTU
TIMEOUT = 1.0  # seconds for a reply
SPACING = 0.01  # seconds between probes, so that they displace no other packets
ATTEMPTS = 3
SEARCH_WIDTH = 12  # sizes that are tried together
CONFIRMATIONS = 10  # random loss of any rate passes for a size limit with a probability below 4 ** -10

Target = TypeVar("Target", bound=Hashable)


class MTUMeter(Generic[Target]):
    """Measures each target every ``interval`` seconds, at most four at a time.

    ``send(target, size, nonce)`` sends an IP packet that must not be fragmented, and `receive` takes the
    nonce of each reply. ``results`` has each target's MTU, up to ``pod_mtu``, or None if it is not measured.
    """

    def __init__(
        self,
        name: str,
        pod_mtu: int,
        interval: float,
        send: Callable[[Target, int, bytes], None],
        on_change: Callable[[Target], None] = lambda _: None,
    ) -> None:
        self.results: dict[Target, int | None] = {}
        self.queue = WorkQueue(self._update, name=name, expected=(OSError,), workers=4, resync=interval)
        self._pod_mtu = pod_mtu
        self._interval = interval
        self._send = send
        self._on_change = on_change
        self._pending: dict[bytes, asyncio.Event] = {}
        self._retries: dict[Target, Backoff] = {}

    def set_targets(self, targets: Collection[Target]) -> None:
        for target in self.results.keys() - targets:
            del self.results[target]
            self._retries.pop(target, None)
        for target in targets:
            if target not in self.results:
                self.results[target] = None
                self.queue.add(target)

    def receive(self, nonce: bytes) -> None:
        if answered := self._pending.get(nonce):
            answered.set()

    async def _update(self, target: Target) -> None:
        result = await self._measure(target) if target in self.results else None
        if target not in self.results:
            self.queue.discard(target)
            return
        if result is None:  # the peer may be starting
            backoff = self._retries.setdefault(target, Backoff(2, self._interval))
            self.queue.add_after(target, backoff.next())
        else:
            self._retries.pop(target, None)
        if result != self.results[target]:
            self.results[target] = result
            self._on_change(target)

    async def _measure(self, target: Target) -> int | None:
        known = self.results[target] or self._pod_mtu
        for _ in range(ATTEMPTS):
            passed = await self._probe(target, list({SMALLEST, known, self._pod_mtu}))
            if not passed:
                continue
            size = known if max(passed) == known else await self._search(target, max(passed))
            if size == self._pod_mtu or await self._is_limit(target, size):
                return size
            known = self._pod_mtu
        return None

    async def _search(self, target: Target, passing: int) -> int:
        """Return the largest size that gets a reply. Packet loss can make it too low."""
        highest = self._pod_mtu
        while passing < highest:
            step = (highest - passing - 1) // SEARCH_WIDTH + 1
            sizes = list(range(highest, passing, -step))
            passing = max(await self._probe(target, sizes), default=passing)
            highest = min((size - 1 for size in sizes if size > passing), default=passing)
        return passing

    async def _is_limit(self, target: Target, size: int) -> bool:
        """Return whether all probes of this size pass, and no larger one does."""
        sizes = [size, size + 1] * CONFIRMATIONS + [self._pod_mtu] * ATTEMPTS
        random.shuffle(sizes)  # a rate limit drops packets in a regular pattern
        return await self._probe(target, sizes) == [size] * CONFIRMATIONS

    async def _probe(self, target: Target, sizes: list[int]) -> list[int]:
        """Send a probe of each size, and return the sizes that got a reply."""
        probes = {secrets.token_bytes(NONCE_SIZE): size for size in sizes}
        self._pending |= {nonce: asyncio.Event() for nonce in probes}
        try:
            for nonce, size in probes.items():
                self._send(target, size, nonce)
                await asyncio.sleep(SPACING)
            with suppress(TimeoutError):
                async with asyncio.timeout(TIMEOUT):
                    for nonce in probes:
                        await self._pending[nonce].wait()
            return [size for nonce, size in probes.items() if self._pending[nonce].is_set()]
        finally:
            for nonce in probes:
                del self._pending[nonce]
