"""Reassemble DNS responses that span several packets: IP fragments of UDP, or TCP segments.

Each Pod has its own bounded buffers, so one Pod cannot displace another's responses.
"""

from __future__ import annotations

import time
from collections import OrderedDict
from collections.abc import Hashable
from dataclasses import dataclass, field

from agent.datapath.openflow.codec.fields import PROTO_TCP, PROTO_UDP
from agent.net import dns
from agent.net.fragmentation import fragment_of
from agent.net.packet import Packet

MAX_PODS = 512
MAX_BUFFERS = 64  # per Pod
MAX_BYTES = 256 * 1024  # per Pod: four messages of the largest size
MAX_EARLY = 64  # pieces of one buffer that wait for a gap to close
FRAGMENT_TIMEOUT = 60.0  # seconds; after that an IP identifier may belong to another datagram
_UDP_HEADER = 8
_SYN = 0x02
_SEQUENCE_SPACE = 1 << 32


@dataclass(slots=True)
class _Buffer:
    """Reassembles fragments or segments that may be repeated or out of order. Offsets wrap as in TCP."""

    next: int  # the position that follows ``data``
    data: bytearray = field(default_factory=bytearray)
    early: dict[int, bytes] = field(default_factory=dict)
    length: int | None = None  # of a datagram, once its last fragment has arrived
    created: float = field(default_factory=time.monotonic)

    def add(self, position: int, piece: bytes) -> None:
        if len(piece) > len(self.early.get(position, b"")):
            self.early[position] = piece
        for start in sorted(self.early, key=self._distance):
            distance = self._distance(start)
            if distance > 0:
                break
            new = self.early.pop(start)[-distance:]
            self.data += new
            self.next += len(new)

    def _distance(self, position: int) -> int:
        return (position - self.next + _SEQUENCE_SPACE // 2) % _SEQUENCE_SPACE - _SEQUENCE_SPACE // 2

    @property
    def size(self) -> int:
        return len(self.data) + sum(map(len, self.early.values()))


_Buffers = OrderedDict[Hashable, _Buffer]  # the least recently used first


class DNSReassembler:
    def __init__(self, max_records: int = dns.MAX_RECORDS) -> None:
        """``max_records`` limits how many records are read from each response."""
        self._max_records = max_records
        self._pods: OrderedDict[bytes, _Buffers] = OrderedDict()  # by IP address

    def feed(self, packet: Packet, ofport: int = 0) -> list[dns.Answer] | None:
        """Add a packet for the Pod at ``ofport``, and return the DNS responses that it completes.

        Returns None if the packet can be forwarded without waiting for FQDN rules. Raises IndexError for a
        truncated header.
        """
        if packet.protocol == PROTO_UDP:
            return self._datagram(packet, ofport) or None
        if packet.protocol == PROTO_TCP and not packet.fragment:
            return self._segment(packet, ofport)
        return None

    def _datagram(self, packet: Packet, ofport: int) -> list[dns.Answer]:
        fragment = fragment_of(packet)
        if fragment is None:
            return self._read(packet.payload[_UDP_HEADER:], ofport)
        buffers, key = self._buffers(packet), (packet.source, fragment.identifier)
        buffer = buffers.pop(key, None)
        if buffer is None or time.monotonic() - buffer.created > FRAGMENT_TIMEOUT:
            buffer = _Buffer(0)
        buffer.add(fragment.offset, packet.payload)
        if not fragment.more:
            buffer.length = fragment.offset + len(packet.payload)
        if buffer.length is not None and buffer.next >= buffer.length:
            return self._read(bytes(buffer.data[_UDP_HEADER : buffer.length]), ofport)
        _keep(buffers, key, buffer)
        return []

    def _segment(self, packet: Packet, ofport: int) -> list[dns.Answer] | None:
        """Add a TCP segment and return the DNS responses that it completes, or None if it has no data.

        Every segment with data is held, because it may be a retransmission of one that is still held.
        """
        segment = packet.payload
        position, data = int.from_bytes(segment[4:8]), segment[(segment[12] >> 4) * 4 :]
        buffers, key = self._buffers(packet), (packet.source, packet.source_port, packet.destination_port)
        if segment[13] & _SYN:
            position += 1
            _keep(buffers, key, _Buffer(position))
        if not data:
            return None
        found = []
        buffer = buffers.pop(key, None)
        if buffer is None or position != buffer.next % _SEQUENCE_SPACE:
            # The agent may have missed a part of the connection. Check whether a response starts here.
            found = self._read(data[2 : 2 + int.from_bytes(data[:2])], ofport, partly=True)
        if buffer is None:
            if not found:
                return found
            buffer = _Buffer(position)
        buffer.add(position, data)
        while len(buffer.data) >= (end := 2 + int.from_bytes(buffer.data[:2])):
            if end < dns.HEADER_SIZE:
                return found  # this is not DNS
            found += self._read(bytes(buffer.data[2:end]), ofport)
            del buffer.data[:end]
        _keep(buffers, key, buffer)
        return found

    def _read(self, message: bytes, ofport: int, *, partly: bool = False) -> list[dns.Answer]:
        try:
            return [dns.read(message, partly=partly, ofport=ofport, max_records=self._max_records)]
        except dns.NotDNS:
            return []

    def _buffers(self, packet: Packet) -> _Buffers:
        buffers = self._pods.setdefault(packet.destination, OrderedDict())
        self._pods.move_to_end(packet.destination)
        if len(self._pods) > MAX_PODS:
            self._pods.popitem(last=False)
        return buffers


def _keep(buffers: _Buffers, key: Hashable, buffer: _Buffer) -> None:
    if len(buffer.early) <= MAX_EARLY:
        buffers[key] = buffer
    while len(buffers) > MAX_BUFFERS or sum(each.size for each in buffers.values()) > MAX_BYTES:
        buffers.popitem(last=False)
