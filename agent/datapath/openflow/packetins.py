"""Dispatch packet-ins from OVS to the features that registered for them.

The first userdata byte of the controller action selects the feature (``Category``). Pods control the packet
rate, so all resources are bounded. Each category has a rate limit and a queue limited in packets and bytes,
and all handlers together get at most half of the event loop's time. Excess and malformed packets are dropped
and counted.
"""

from __future__ import annotations

import asyncio
import enum
import time
from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.events import BadPacketIn, Event, PacketIn
from agent.datapath.openflow.connection import Connection
from agent.datapath.openflow.packetqueue import QUEUE_BYTES as QUEUE_BYTES
from agent.datapath.openflow.packetqueue import PacketQueue
from runtime import log
from runtime.pace import Pace
from runtime.quota import Usage

logger = log.get(__name__)

# Flows use this ID so that no other client of the socket gets the packets. Unlike upstream's, it is fixed, so
# that a restart need not reinstall those flows.
CONTROLLER_ID = 1
# OVS drops packet-ins when a connection's queue is full, so background categories have their own connection.
BACKGROUND_CONTROLLER_ID = 2

RATE = 5000  # packets per second per category (packetInRate); the burst is twice that
SLICE = 0.002  # seconds of packet handling before an equally long pause
COMPLAIN = 60.0  # minimum seconds between warnings about drops

Handler = Callable[[PacketIn], None]
# Builds a message from an xid and sends it without queuing. Returns whether it was sent.
Send = Callable[[Callable[[int], bytes]], bool]


class Category(enum.IntEnum):
    """The feature that handles a packet-in (Antrea v2.7)."""

    TRACEFLOW = 0
    POLICY = 1  # the second userdata byte selects the operation
    DNS = 2
    IGMP = 3
    SERVICE_REJECT = 4
    FRAGMENT = 5  # not in upstream
    STAGED = 6  # not in upstream
    DENIED = 7  # not in upstream
    GATEWAY_PROBE = 8  # not in upstream
    DNS_COPY = 9  # not in upstream
    RESET = 10  # not in upstream
    NODE_PROBE = 11  # not in upstream


BACKGROUND = frozenset((Category.DNS_COPY,))  # handled only while no DNS response waits in the queue


def label(category: Category, namespace: str) -> bytes:
    """Encode the packet-in userdata that names a category and the Namespace whose rate limit applies."""
    return bytes((category, 0)) + namespace.encode()


def labelled_namespace(packet: PacketIn) -> str:
    return packet.userdata[2:].decode(errors="replace")


class _Queue(NamedTuple):
    handler: Handler
    namespace_of: Callable[[PacketIn], str]
    packets: PacketQueue


class PacketIns:
    """Queues and dispatches packet-ins. ``attach`` each new connection, and start ``run`` in a supervisor."""

    def __init__(self, rate: int = RATE, namespace_percent: int = 100) -> None:
        self._namespace_percent = namespace_percent
        self.rate = rate
        self.received: Counter[int] = Counter()  # by category
        self.dropped: Counter[int] = Counter()  # by category
        self.malformed = 0
        self._queues: dict[int, _Queue] = {}
        self._unqueued: dict[int, Handler] = {}
        self._work = asyncio.Event()
        self._complained = -COMPLAIN

    def on(
        self,
        category: Category,
        handler: Handler,
        namespace_of: Callable[[PacketIn], str] = labelled_namespace,
    ) -> None:
        """Register a category's handler. It must be fast, and may raise ValueError for a malformed packet."""
        self._queues[category] = _Queue(
            handler, namespace_of, PacketQueue(self.rate, self._namespace_percent)
        )

    def on_arrival(self, category: Category, handler: Handler) -> None:
        """Register a handler that costs less than queuing, and never raises. It gets every packet at once."""
        self._unqueued[category] = handler

    def usage(self) -> Usage:
        """Return the bytes in the fullest queue."""
        return max(queue.packets.usage() for queue in self._queues.values())

    def attach(self, connection: Connection) -> None:
        connection.on(PacketIn, self.receive)
        connection.on(BadPacketIn, self._refuse)

    # --- receiving ---

    def receive(self, event: Event) -> None:
        """Queue a packet-in for its handler, or drop it."""
        assert isinstance(event, PacketIn)
        category = event.userdata[0] if event.userdata else -1
        if handler := self._unqueued.get(category):
            self.received[category] += 1
            handler(event)
            return
        queue = self._queues.get(category)
        if queue is None:
            self.malformed += 1
            return
        self.received[category] += 1
        namespace = queue.namespace_of(event)
        if queue.packets.put(event, namespace):
            self._work.set()
            return
        self.dropped[category] += 1
        if namespace:
            self._complain("Dropping packet-ins of Namespace %s (namespaceLimits.packetInPercent)", namespace)
            return
        self._complain(
            "More than %d packets a second came for %s: %d were dropped so far (packetInRate)",
            self.rate,
            Category(category).name.lower(),
            self.dropped[category],
        )

    def _refuse(self, event: Event) -> None:
        self.malformed += 1

    def _complain(self, text: str, *arguments: object, error: Exception | None = None) -> None:
        now = time.monotonic()
        if now - self._complained >= COMPLAIN:
            self._complained = now
            logger.warning(text, *arguments, exc_info=error)

    # --- dispatching ---

    async def run(self) -> None:
        while True:
            await self._work.wait()
            self._work.clear()
            pace = Pace(SLICE, pause=SLICE)
            while self._handle_slice(pace):
                await pace.yield_to_loop()

    def _handle_slice(self, pace: Pace) -> bool:
        """Handle packets round-robin by category for one time slice. Return whether any remain."""
        while True:
            waiting = {category: queue for category, queue in self._queues.items() if queue.packets}
            if not waiting:
                return False
            for category, queue in waiting.items():
                if category not in BACKGROUND or Category.DNS not in waiting:
                    self._handle(queue)
            if pace.due():
                return any(queue.packets for queue in waiting.values())

    def _handle(self, queue: _Queue) -> None:
        packet = queue.packets.take()
        try:
            queue.handler(packet)
        except (CodecError, ValueError):
            self.malformed += 1
        except Exception as error:
            self._complain("Failed to handle a packet-in", error=error)
