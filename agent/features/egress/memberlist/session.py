"""Drive the gossip state machine with real sockets and timers."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection, Coroutine, Mapping
from typing import Any

from agent.features.egress.memberlist import timing
from agent.features.egress.memberlist.datagrams import Datagrams
from agent.features.egress.memberlist.gossip import Gossip
from agent.features.egress.memberlist.losses import Losses
from agent.features.egress.memberlist.messages import Endpoint
from agent.features.egress.memberlist.sealing import Keyring
from agent.features.egress.memberlist.streams import RequestHandler, Streams
from runtime.loopclock import loop_time
from runtime.timeouts import wait_for_event

_MOST = 16  # concurrent outgoing TCP connections
_GOODBYE = 0.5  # maximum seconds to broadcast a leave


class Session:
    """One run of gossip. Calls ``changed`` with the live members whenever they change."""

    def __init__(
        self,
        name: str,
        local: Endpoint,
        incarnation: int,
        seal: Keyring,
        losses: Losses,
        changed: Callable[[frozenset[str]], None],
        before: Collection[str] = (),
        periods: timing.Periods = timing.DEFAULT_PERIODS,
    ) -> None:
        """Create a gossip session. ``before`` has the members that were alive when the previous one ended."""
        self._gossip = Gossip(name, local, incarnation, time.monotonic(), before=before, periods=periods)
        self._local = local
        self._seal = seal
        self._losses = losses
        self._changed = changed
        self._alive: frozenset[str] = frozenset()
        self._datagrams: Datagrams | None = None
        self._streams = Streams(self._gossip, seal, losses, self._flush)
        self._group: asyncio.TaskGroup | None = None
        self._speaking: set[object] = set()  # keys of the running TCP exchanges
        self._stirred = asyncio.Event()  # ends the idle sleep

    def set_peers(self, peers: Mapping[str, Endpoint]) -> None:
        self._gossip.set_peers(peers, time.monotonic())
        self._flush()

    def set_urgent(self, urgent: bool) -> None:
        if urgent != self._gossip.urgent:
            self._gossip.urgent = urgent
            self._stirred.set()

    async def run(self) -> None:
        """Gossip until cancelled. Raises OSError if the port cannot be bound."""
        async with self._streams.serving(self._local):
            self._datagrams = Datagrams(
                self._local, self._seal, self._losses, self._gossip.receive, self._flush
            )
            try:
                async with asyncio.TaskGroup() as self._group:
                    self._group.create_task(self._tick(), name="memberlist-tick")
            finally:
                self._datagrams.close()
                self._datagrams = self._group = None

    def serve(self, handler: RequestHandler) -> None:
        self._streams.handler = handler

    async def request(self, peer: Endpoint, payload: bytes) -> bytes | None:
        return await self._streams.request(self._local[0], peer, payload)

    async def responds(self, peer: Endpoint, name: str) -> bool:
        return await self._streams.responds(self._local[0], peer, name)

    async def leave(self) -> None:
        self._gossip.leave(time.monotonic())
        self._flush()
        deadline = time.monotonic() + _GOODBYE
        while self._datagrams and not self._gossip.quiet and time.monotonic() < deadline:
            await asyncio.sleep(timing.TICK)

    async def _tick(self) -> None:
        due = time.monotonic()
        while True:
            now = time.monotonic()
            self._gossip.tick(now)
            self._flush()
            if self._gossip.calm:
                self._stirred.clear()
                await wait_for_event(self._stirred, loop_time() + self._gossip.rest)
                due = time.monotonic()
                continue
            due = max(due, now - timing.TICK) + timing.TICK  # skip missed ticks
            await asyncio.sleep(due - time.monotonic())

    def _flush(self) -> None:
        """Send the state machine's queued packets, start its TCP exchanges and report changes."""
        if self._datagrams is None:
            return  # it waits until there are sockets
        gossip = self._gossip
        packets, gossip.packets = gossip.packets, []
        self._datagrams.send(packets)
        syncs, gossip.syncs = gossip.syncs, []
        for peer in syncs:
            self._speak(peer, self._streams.sync(peer))
        calls, gossip.calls = gossip.calls, []
        for peer, ping in calls:
            self._speak(ping.seq_no, self._streams.ping(peer, ping))
        if not gossip.calm:
            self._stirred.set()
        before, self._alive = self._alive, gossip.alive
        if self._alive is not before and self._alive != before:
            self._changed(self._alive)

    def _speak(self, about: object, conversation: Coroutine[Any, Any, None]) -> None:
        """Start a TCP exchange. Skip it if it is already running or at the limit; gossip will retry."""
        if self._group is None or about in self._speaking or len(self._speaking) >= _MOST:
            conversation.close()
            return
        self._speaking.add(about)
        task = self._group.create_task(conversation, name="memberlist-stream")
        task.add_done_callback(lambda _: self._speaking.discard(about))
