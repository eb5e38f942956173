"""Packets that Open vSwitch hands to the agent, each to the feature that asked for them.

The first byte of a controller action's userdata says which feature that is (``Category``). Packets come as
fast as pods send them, so nothing here may grow with them: each category has a limit of packets a second, a
queue of its own that is bounded in number and bytes, and all of them together at most half of the event
loop's time. What is too much is dropped and counted, and so is what cannot be read.
"""

from __future__ import annotations

import asyncio
import enum
import time
from collections import Counter, deque
from collections.abc import Callable

from agent.openflow.codec.errors import CodecError
from agent.openflow.codec.events import BadPacketIn, Event, PacketIn
from agent.openflow.connection import Connection
from runtime import log

logger = log.get(__name__)

# Flows name it, so that no other client of the socket gets the packets. Upstream takes another number at each
# start; here it stays, or a restart would have to send those flows again.
CONTROLLER_ID = 1

RATE = 5000  # packets a second of one category (packetInRate); twice as many at once
QUEUE_BYTES = 16 << 20  # of one category
SLICE = 0.002  # seconds of packets, then as long for everything else
COMPLAIN = 60.0  # seconds between two lines about losses

Handler = Callable[[PacketIn], None]
# Sends the message that is made for an xid, now or never; whether the switch was there to take it.
Send = Callable[[Callable[[int], bytes]], bool]


class Category(enum.IntEnum):
    """Who takes a packet (Antrea v2.7)."""

    TRACEFLOW = 0
    POLICY = 1  # a second byte says what is to be done
    DNS = 2
    IGMP = 3
    SERVICE_REJECT = 4
    FRAGMENT = 5  # ours
    STAGED = 6  # ours
    DENIED = 7  # ours


class _Queue:
    """Packets of one category that wait for their handler."""

    def __init__(self, handler: Handler, rate: int) -> None:
        self.handler = handler
        self.packets: deque[PacketIn] = deque()
        self.bytes = 0
        self._rate = rate
        self._credit = 2.0 * rate
        self._counted = time.monotonic()

    def put(self, packet: PacketIn) -> bool:
        """Whether there was room, and credit, for one more."""
        now = time.monotonic()
        self._credit = min(2.0 * self._rate, self._credit + (now - self._counted) * self._rate)
        self._counted = now
        size = len(packet.properties)
        if self._credit < 1 or len(self.packets) >= 2 * self._rate or self.bytes + size > QUEUE_BYTES:
            return False
        self._credit -= 1
        self.bytes += size
        self.packets.append(packet)
        return True

    def take(self) -> PacketIn:
        packet = self.packets.popleft()
        self.bytes -= len(packet.properties)
        return packet


class PacketIns:
    """Outlives connections: each new one is told to ``attach``. ``run`` belongs to a supervisor."""

    def __init__(self, rate: int = RATE) -> None:
        self.rate = rate
        self.received: Counter[int] = Counter()  # by category
        self.dropped: Counter[int] = Counter()  # by category
        self.malformed = 0
        self._queues: dict[int, _Queue] = {}
        self._work = asyncio.Event()
        self._complained = -COMPLAIN

    def on(self, category: Category, handler: Handler) -> None:
        """From now on ``handler`` gets the packets of a category. It must be quick, and may raise ValueError
        for a packet that it cannot read."""
        self._queues[category] = _Queue(handler, self.rate)

    def attach(self, connection: Connection) -> None:
        connection.on(PacketIn, self.receive)
        connection.on(BadPacketIn, self._refuse)

    # --- what comes in ---

    def receive(self, event: Event) -> None:
        """Called for every packet: queues it or drops it."""
        assert isinstance(event, PacketIn)
        category = event.userdata[0] if event.userdata else -1
        queue = self._queues.get(category)
        if queue is None:
            self.malformed += 1
            return
        self.received[category] += 1
        if queue.put(event):
            self._work.set()
            return
        self.dropped[category] += 1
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

    # --- the handlers' turn ---

    async def run(self) -> None:
        while True:
            await self._work.wait()
            self._work.clear()
            while self._handle_slice():
                await asyncio.sleep(SLICE)

    def _handle_slice(self) -> bool:
        """Handles packets, one of each category in turn, for a moment. Whether some are left."""
        end = time.monotonic() + SLICE
        while True:
            waiting = [queue for queue in self._queues.values() if queue.packets]
            if not waiting:
                return False
            for queue in waiting:
                self._handle(queue)
            if time.monotonic() > end:
                return any(queue.packets for queue in waiting)

    def _handle(self, queue: _Queue) -> None:
        packet = queue.take()
        try:
            queue.handler(packet)
        except (CodecError, ValueError):
            self.malformed += 1
        except Exception as error:
            self._complain("A packet that Open vSwitch handed over could not be handled", error=error)
