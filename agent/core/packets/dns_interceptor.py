"""Intercept DNS responses to Pods that have FQDN rules (Antrea v2.7).

OVS pauses each response until the rules for its addresses are realized, so they apply to the Pod's first
connection. Other packets resume immediately. On timeout the response is dropped, and the Pod retries.
A response that has bypassed the agent (see liveness.py) arrives as a copy, and is only recorded.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable

from agent.core.packets.dns_reassembly import DNSReassembler
from agent.datapath.openflow.codec import messages as m
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.codec.fields import PROTO_UDP
from agent.datapath.openflow.packetins import Send
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline.packet_in_flows import DNS_BYPASSED
from agent.net import dns
from agent.net.fragmentation import fragment_of, split
from agent.net.packet import MalformedPacket, Packet
from runtime.loopclock import loop_time

PATIENCE = 2.0  # seconds to wait for the rules to be realized
HELD = 2000  # packets that may wait for them
HELD_PER_POD = 64  # packets that a Pod may have waiting even when other Pods have used up HELD


class DNSInterceptor:
    """Holds DNS responses to Pods until the FQDN rules for their addresses are realized.

    ``learn`` records a response. ``realized(timeout)`` waits for the resulting flows and returns False on
    timeout. Start ``run`` under a supervisor.
    """

    def __init__(
        self,
        learn: Callable[[dns.Answer], None],
        realized: Callable[[float], Awaitable[bool]],
        send: Send,
        mtu: int = 65535,
    ) -> None:
        self._learn = learn
        self._realized = realized
        self._send = send
        self._held: deque[tuple[float, int, Packet, PacketIn]] = deque()
        self._held_by_port = defaultdict[int, int](int)
        self._reassembler = DNSReassembler()
        self._mtu = mtu
        self._work = asyncio.Event()
        self.dropped = 0

    def handle(self, event: PacketIn) -> None:
        """Record and hold a DNS response. Malformed packets are passed on to the Pod."""
        ofport = r.TARGET_PORT.read(event.registers()[1])
        paused = event.userdata != DNS_BYPASSED
        try:
            packet = Packet(event.packet)
            answers = self._reassembler.feed(packet, ofport)
        except (MalformedPacket, IndexError):
            if paused:
                self._resume(event.properties)
            return
        for answer in answers or ():
            self._learn(answer)
        if not paused:
            return
        if answers is None:
            self._release(packet, event)
            return
        if len(self._held) >= HELD and self._held_by_port[ofport] >= HELD_PER_POD:
            self.dropped += 1
            return
        self._held_by_port[ofport] += 1
        self._held.append((loop_time() + PATIENCE, ofport, packet, event))
        self._work.set()

    async def run(self) -> None:
        """Release held packets in arrival order once their rules are realized."""
        while True:
            await self._work.wait()
            self._work.clear()
            while self._held:
                deadline = self._held[0][0]
                count = len(self._held)
                realized = await self._realized(max(0.0, deadline - loop_time()))
                # One wait covers all packets that were held when it began.
                for _ in range(count if realized else 1):
                    _, ofport, packet, event = self._held.popleft()
                    self._held_by_port[ofport] -= 1
                    if realized:
                        self._release(packet, event)
                    else:
                        self.dropped += 1
            self._held_by_port.clear()

    def _release(self, packet: Packet, event: PacketIn) -> None:
        # The kernel datapath reassembles a datagram for conntrack, and does not fragment it again on resume.
        if packet.length > self._mtu and packet.protocol == PROTO_UDP and fragment_of(packet) is None:
            for frame in split(packet, self._mtu):
                self._resume(event.properties_with(frame))
        else:
            self._resume(event.properties)

    def _resume(self, properties: bytes) -> None:
        if not self._send(lambda xid: m.resume(xid, properties)):
            self.dropped += 1
