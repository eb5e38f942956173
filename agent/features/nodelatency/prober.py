"""Schedule probes, and keep each peer address's latency and loss.

Once a second, a tick reads the replies to the previous tick's probes and sends those that are due.
The kernel records receive times, so neither this delay nor a busy event loop counts as latency.
"""

from __future__ import annotations

import heapq
import random
import secrets
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass

from agent.core.probing.icmp import NONCE_SIZE, EchoSocket
from agent.net.model import IPAddress
from runtime.pace import paced

TICK = 1.0  # seconds; also the timeout of a probe
MAX_PROBES = 500  # per tick; the rest wait, which stretches the interval
DEAD_AFTER = 3  # consecutive lost probes


@dataclass(slots=True)
class Target:
    """One address of a peer Node. Times are in nanoseconds, and 0 until the first such event."""

    node: str
    address: str
    version: int
    due: int = 0  # the tick of the next probe
    spread: bool = False  # whether it has been given a random position in the interval
    sent_at: int = 0
    received_at: int = 0
    rtt: int = 0
    probes: int = 0  # answered or lost
    lost: int = 0
    consecutive_lost: int = 0

    @property
    def reachable(self) -> bool | None:
        """Whether the address replies; None until that is known."""
        if self.consecutive_lost >= DEAD_AFTER:
            return False
        return True if self.received_at else None


class Prober:
    def __init__(self) -> None:
        self.targets: dict[tuple[str, IPAddress], Target] = {}  # replaced, never changed in place
        self._interval = 0
        self._tick = 0
        self._sockets: dict[int, EchoSocket] = {}
        self._pending: dict[bytes, tuple[Target, int]] = {}  # with the send time, by nonce

    async def configure(self, peers: Iterable[tuple[str, IPAddress]], interval: int) -> bool:
        """Set the (Node, address) pairs and the ticks between probes. Return whether a target was removed."""
        targets, kept = {}, 0
        async for node, ip in paced(peers):
            known = self.targets.get((node, ip))
            kept += known is not None
            target = targets[node, ip] = known or Target(node, str(ip), ip.version)
            if interval != self._interval:
                target.due, target.spread = 0, False
        removed = kept < len(self.targets)
        self.targets, self._interval = targets, interval
        if not targets:
            self.close()
        return removed

    async def tick(self) -> bool:
        """Return whether a target's reachability has changed. Raises OSError if a socket cannot be opened."""
        changed = await self._collect()
        now = self._tick = self._tick + 1
        due = [target for target in self.targets.values() if target.due <= now]
        async for target in paced(heapq.nsmallest(MAX_PROBES, due, key=lambda target: target.due)):
            self._probe(target)
        return changed

    def close(self) -> None:
        self._pending.clear()
        while self._sockets:
            self._sockets.popitem()[1].close()

    def _probe(self, target: Target) -> None:
        if target.version not in self._sockets:
            self._sockets[target.version] = EchoSocket(target.version)
        sock, nonce = self._sockets[target.version], secrets.token_bytes(NONCE_SIZE)
        target.due = self._tick + (self._interval if target.spread else random.randint(1, self._interval))
        target.spread = True
        request = sock.request(target.probes, nonce)
        self._pending[nonce] = target, time.time_ns()
        with suppress(OSError):  # without a route, the probe counts as lost
            sock.send(target.address, request)

    async def _collect(self) -> bool:
        received: dict[tuple[bytes, str], int] = {}
        for sock in self._sockets.values():
            async for reply in paced(sock.replies()):
                received.setdefault((reply.nonce, reply.source), reply.time_ns)
        changed = False
        for nonce, (target, sent_at) in self._pending.items():
            before = target.reachable
            target.probes += 1
            target.sent_at = sent_at
            if received_at := received.get((nonce, target.address)):
                target.received_at, target.rtt = received_at, max(1, received_at - sent_at)
                target.consecutive_lost = 0
            else:
                target.lost += 1
                target.consecutive_lost += 1
                if target.consecutive_lost < DEAD_AFTER:
                    target.due, target.spread = self._tick, False  # confirm the loss at once
            changed |= target.reachable != before
        self._pending.clear()
        return changed
