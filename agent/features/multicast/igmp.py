"""Parse and build IGMP messages (RFC 1112, 2236 and 3376). Groups and sources are integers."""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address
from typing import NamedTuple

from agent.net.frame import checksum
from agent.net.packet import MalformedPacket, Packet

QUERY, REPORT_V1, REPORT_V2, LEAVE, REPORT_V3 = 0x11, 0x12, 0x16, 0x17, 0x22
IS_INCLUDE, IS_EXCLUDE, TO_INCLUDE, TO_EXCLUDE, ALLOW_SOURCES, BLOCK_SOURCES = range(1, 7)
ALL_HOSTS, ALL_V3_ROUTERS = IPv4Address("224.0.0.1"), IPv4Address("224.0.0.22")
RESPONSE_TIME = 1  # seconds that a query gives hosts to respond
V1_RESPONSE_TIME = 10

_HEADER = struct.Struct("!BBHI")  # of a message, and of an IGMPv3 group record
_ROUTER_ALERT = b"\x94\x04\0\0"


class Record(NamedTuple):
    """An IGMPv3 group record, or the equivalent of an older message."""

    type: int
    group: int
    sources: frozenset[int] = frozenset()

    @property
    def requests_traffic(self) -> bool:
        return self.type in (IS_EXCLUDE, TO_EXCLUDE) or (self.type != BLOCK_SOURCES and bool(self.sources))


class Message(NamedTuple):
    type: int
    records: list[Record]


def is_source_specific(group: int) -> bool:
    """Return whether routers ignore joins of this group that name no source (RFC 4604)."""
    return group >> 24 == 232


def parse(data: bytes) -> Message:
    """Parse an Ethernet frame with an IGMP message. Raises MalformedPacket."""
    packet = Packet(data)
    body = packet.payload
    if packet.fragment or len(body) < _HEADER.size:
        raise MalformedPacket("the message is truncated")
    if checksum(body):
        raise MalformedPacket("the checksum is wrong")
    kind, _, _, value = _HEADER.unpack_from(body)
    if kind == QUERY:
        records = []
    elif kind == REPORT_V3:
        records = list(_records(body, value & 0xFFFF))
    elif kind in (REPORT_V1, REPORT_V2, LEAVE):
        records = [Record(TO_INCLUDE if kind == LEAVE else IS_EXCLUDE, value)]
    else:
        raise MalformedPacket(f"the message type {kind:#x} is unknown")
    for record in records:
        if record.group >> 28 != 0xE:
            raise MalformedPacket(f"{IPv4Address(record.group)} is not a multicast address")
    return Message(kind, records)


def _records(body: bytes, count: int) -> Iterator[Record]:
    offset = _HEADER.size
    for _ in range(count):
        try:
            kind, auxiliary, length, group = _HEADER.unpack_from(body, offset)
            sources = struct.unpack_from(f"!{length}I", body, offset + _HEADER.size)
        except struct.error:
            raise MalformedPacket("a group record is truncated") from None
        offset += _HEADER.size + 4 * (length + auxiliary)
        if IS_INCLUDE <= kind <= BLOCK_SOURCES:  # RFC 3376 requires ignoring other types
            yield Record(kind, group, frozenset(sources))


def query(mac: str, source: bytes, version: int = 3, interval: float = 125) -> bytes:
    """Build the frame of a general query."""
    body = _HEADER.pack(QUERY, 0 if version == 1 else 10 * RESPONSE_TIME, 0, 0)
    if version == 3:
        body += struct.pack("!BBH", 2, _interval_code(int(interval)), 0)
    return _frame(mac, source, ALL_HOSTS, body)


def _interval_code(seconds: int) -> int:
    if seconds < 128:
        return seconds
    exponent = seconds.bit_length() - 8
    return 0x80 | exponent << 4 | seconds >> (exponent + 3) & 0xF


def reports(mac: str, source: bytes, records: Sequence[Record], mtu: int) -> Iterator[bytes]:
    """Yield IGMPv3 report frames for records without sources."""
    size = (min(mtu, 1500) - 32) // _HEADER.size
    for start in range(0, len(records), size):
        part = [_HEADER.pack(each.type, 0, 0, each.group) for each in records[start : start + size]]
        yield _frame(mac, source, ALL_V3_ROUTERS, _HEADER.pack(REPORT_V3, 0, 0, len(part)) + b"".join(part))


def _frame(mac: str, source: bytes, destination: IPv4Address, body: bytes) -> bytes:
    header = struct.pack("!BBHHHBBH", 0x46, 0xC0, 24 + len(body), 0, 0x4000, 1, 2, 0)
    header += source + destination.packed + _ROUTER_ALERT
    ethernet = b"\x01\x00\x5e" + destination.packed[1:] + bytes.fromhex(mac.replace(":", "")) + b"\x08\x00"
    return ethernet + _with_checksum(header, 10) + _with_checksum(body, 2)


def _with_checksum(data: bytes, offset: int) -> bytes:
    return data[:offset] + checksum(data).to_bytes(2) + data[offset + 2 :]
