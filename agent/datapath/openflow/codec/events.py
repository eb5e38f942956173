"""Decode received OpenFlow messages into events. Raises only CodecError."""

from __future__ import annotations

import struct
from collections.abc import Callable

import msgspec

from agent.datapath.openflow.codec import messages as m
from agent.datapath.openflow.codec.actions import NICIRA
from agent.datapath.openflow.codec.descriptions import Port, ports, properties
from agent.datapath.openflow.codec.errors import CodecError, describe
from agent.datapath.openflow.codec.fields import OXM_BASIC, OXM_REGISTERS, REGISTERS, Field
from agent.datapath.openflow.codec.match import Term, terms

_TWO_REGISTERS = struct.Struct("!II")
_BASIC, _REGISTER_PAIR = OXM_BASIC.to_bytes(2, "big"), OXM_REGISTERS.to_bytes(2, "big")


class Event(msgspec.Struct, frozen=True):
    """The base class of received messages."""

    xid: int


class Hello(Event, frozen=True):
    version: int


class ErrorMessage(Event, frozen=True):
    """OVS refused the message with this xid. ``data``: at least the first 64 bytes of that message."""

    kind: int
    code: int
    data: bytes

    def __str__(self) -> str:
        return describe(self.kind, self.code)


class EchoRequest(Event, frozen=True):
    data: bytes


class EchoReply(Event, frozen=True):
    data: bytes


class FeaturesReply(Event, frozen=True):
    datapath_id: int
    tables: int


class BarrierReply(Event, frozen=True):
    pass


class RoleReply(Event, frozen=True):
    role: int
    generation: int


class MultipartReply(Event, frozen=True):
    """One part of a multipart reply; ``more`` is set if others follow. ``descriptions`` decodes the body."""

    kind: int
    more: bool
    body: bytes


class BundleReply(Event, frozen=True):
    bundle: int
    kind: int


class PacketIn(Event, frozen=True):
    """A packet from a controller action. To resume a paused packet, send ``properties`` back unchanged."""

    packet: bytes
    table: int
    cookie: int
    reason: int
    userdata: bytes
    metadata: bytes  # like a match: in_port, registers, ct state
    continuation: bytes
    properties: bytes

    def properties_with(self, packet: bytes) -> bytes:
        """Return the properties for a resume message, with the paused packet replaced by ``packet``."""
        kept = [(0, packet), *((kind, value) for kind, value in properties(self.properties) if kind > 1)]
        return b"".join(
            struct.pack("!HH", kind, 4 + len(value)) + value + bytes(-(4 + len(value)) % 8)
            for kind, value in kept
        )

    def fields(self) -> list[Term]:
        return terms(self.metadata)

    def value(self, field: Field) -> bytes | None:
        """Return a metadata field's value, or None if it is absent. Tolerates unknown fields."""
        data, offset = self.metadata, 0
        while offset + 4 <= len(data):
            start, size = offset + 4, data[offset + 3]
            if data[offset:start] in (field.header, field.masked_header):
                return data[start : start + field.size]
            offset = start + size
        return None

    def registers(self) -> tuple[int, list[int]]:
        """Return the input port and all registers; absent values are 0. Raises CodecError.

        This is the hot path during packet floods, and is ten times as fast as ``fields``.
        """
        data, offset, in_port = self.metadata, 0, 0
        found = [0] * REGISTERS
        end = len(data)
        while offset + 4 <= end:
            kind, number = data[offset : offset + 2], data[offset + 2] >> 1
            start = offset + 4
            offset = start + data[offset + 3]
            if kind == _REGISTER_PAIR and number * 2 < REGISTERS and start + 8 <= offset <= end:
                found[2 * number], found[2 * number + 1] = _TWO_REGISTERS.unpack_from(data, start)
            elif kind == _BASIC and number == 0:
                in_port = int.from_bytes(data[start:offset], "big")
        if offset != end:
            raise CodecError(f"the metadata of a packet-in end {offset - end} bytes after their property")
        return in_port, found


class BadPacketIn(Event, frozen=True):
    """A malformed packet-in. The packet is dropped, but the connection stays open."""

    problem: str


class PortStatus(Event, frozen=True):
    """A port was added (reason 0), deleted (1) or modified (2)."""

    reason: int
    port: Port


class RequestForward(Event, frozen=True):
    """Another client's request, which OVS has applied. ``kind`` is GROUP_MOD or METER_MOD."""

    kind: int


class Unknown(Event, frozen=True):
    """A message of an unsupported type, kept so that it does not disappear silently."""

    kind: int
    body: bytes


def decode(kind: int, xid: int, body: bytes) -> Event:
    """Decode one message. Raises CodecError if the body is malformed."""
    decoder = _DECODERS.get(kind)
    if decoder is None:
        return Unknown(xid, kind, body)
    try:
        return decoder(xid, body)
    except (struct.error, IndexError, ValueError, OverflowError) as error:
        if isinstance(error, CodecError):
            raise
        raise CodecError(f"a message of type {kind} with {len(body)} bytes cannot be read: {error}") from None


def _features(xid: int, body: bytes) -> Event:
    datapath_id, _, tables = struct.unpack_from("!QIB", body)
    return FeaturesReply(xid, datapath_id, tables)


def _multipart(xid: int, body: bytes) -> Event:
    kind, flags = struct.unpack_from("!HH4x", body)
    return MultipartReply(xid, kind, bool(flags & 1), body[8:])


def _bundle(xid: int, body: bytes) -> Event:
    bundle, kind = struct.unpack_from("!IH", body)
    return BundleReply(xid, bundle, kind)


def _error(xid: int, body: bytes) -> Event:
    kind, code = struct.unpack_from("!HH", body)
    return ErrorMessage(xid, kind, code, body[4:])


def _experimenter(xid: int, body: bytes) -> Event:
    vendor, subtype = struct.unpack_from("!II", body)
    if vendor == NICIRA and subtype == m.NX_PACKET_IN2:
        try:
            return _packet_in2(xid, body[8:])
        except (struct.error, IndexError, CodecError) as error:
            return BadPacketIn(xid, str(error))
    return Unknown(xid, m.EXPERIMENTER, body)


def _packet_in2(xid: int, body: bytes) -> Event:
    packet = userdata = metadata = continuation = b""
    table = reason = cookie = 0
    for kind, value in properties(body):
        if kind == 0:
            packet = value
        elif kind == 3:
            table = value[0]
        elif kind == 4:
            (cookie,) = struct.unpack_from("!4xQ", value)
        elif kind == 5:
            reason = value[0]
        elif kind == 6:
            metadata = value
        elif kind == 7:
            userdata = value
        elif kind == 8:
            continuation = value
    return PacketIn(xid, packet, table, cookie, reason, userdata, metadata, continuation, body)


def _port_status(xid: int, body: bytes) -> Event:
    (port,) = ports(body[8:]) or (None,)
    if port is None:
        raise CodecError("a port status without a port")
    return PortStatus(xid, body[0], port)


_DECODERS: dict[int, Callable[[int, bytes], Event]] = {
    m.HELLO: lambda xid, body: Hello(xid, m.VERSION),
    m.ERROR: _error,
    m.ECHO_REQUEST: EchoRequest,
    m.ECHO_REPLY: EchoReply,
    m.EXPERIMENTER: _experimenter,
    m.FEATURES_REPLY: _features,
    m.PORT_STATUS: _port_status,
    m.MULTIPART_REPLY: _multipart,
    m.BARRIER_REPLY: lambda xid, body: BarrierReply(xid),
    m.ROLE_REPLY: lambda xid, body: RoleReply(xid, *struct.unpack_from("!IxxxxQ", body)),
    m.REQUEST_FORWARD: lambda xid, body: RequestForward(xid, body[1]),
    m.BUNDLE_CONTROL: _bundle,
}
