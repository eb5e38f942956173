"""The messages of hashicorp memberlist (versions 2 to 5): one type byte, then a MessagePack map.

The input is untrusted. Invalid messages raise ``Malformed`` and are dropped.
"""

from __future__ import annotations

import enum
import socket
from typing import Annotated

import msgspec
from msgspec import Meta, Raw, Struct

VERSIONS = bytes((1, 5, 2, 0, 0, 0))
"""The minimum, maximum and current memberlist protocol version, then those of the delegate (unused)."""

Endpoint = tuple[str, int]  # an address as the socket module writes it, and a port


class Kind(enum.IntEnum):
    PING = 0
    INDIRECT_PING = 1
    ACK = 2
    SUSPECT = 3
    ALIVE = 4
    DEAD = 5
    PUSH_PULL = 6  # only on streams
    COMPOUND = 7
    USER = 8
    COMPRESSED = 9
    ENCRYPTED = 10  # only on streams
    NACK = 11
    CHECKSUM = 12
    ERROR = 13  # only on streams


class State(enum.IntEnum):
    """A member's state, as encoded in a state exchange."""

    ALIVE = 0
    SUSPECT = 1
    DEAD = 2
    LEFT = 3


class Malformed(ValueError):
    """A message violates the protocol."""


UNREADABLE = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)
"""The errors of the MessagePack decoder. Deeply nested arrays cause RecursionError."""

Number = Annotated[int, Meta(ge=0, le=0xFFFFFFFF)]
Port = Annotated[int, Meta(ge=0, le=65535)]
Name = Annotated[str, Meta(min_length=1, max_length=253)]
NOTHING = Raw(b"\xc0")


class Ping(Struct, rename="pascal"):
    """A liveness probe. ``node`` names the target, because its IP may have been reassigned."""

    seq_no: Number
    node: str = ""
    source_node: str = ""


class IndirectPing(Struct, rename="pascal"):
    """A request to ping ``node`` and relay its Ack with ``seq_no``."""

    seq_no: Number
    target: Raw
    port: Port
    node: str = ""
    nack: bool = False  # send a Nack if there is no reply
    source_node: str = ""


class Ack(Struct, rename="pascal"):
    seq_no: Number
    payload: Raw = NOTHING


class Nack(Struct, rename="pascal"):
    seq_no: Number


class Suspect(Struct, rename="pascal"):
    """``from_`` suspects that ``node`` has failed. The Node refutes it with a higher incarnation."""

    incarnation: Number
    node: Name
    from_: str = msgspec.field(name="From", default="")


class Dead(Struct, rename="pascal"):
    """``from_`` declares ``node`` dead. If both are the same, the Node is leaving."""

    incarnation: Number
    node: Name
    from_: str = msgspec.field(name="From", default="")


class Alive(Struct, rename="pascal"):
    """A Node's announcement of itself and its address. Other members forward it unchanged."""

    incarnation: Number
    node: Name
    addr: Raw
    port: Port
    meta: Raw = NOTHING
    vsn: Raw = NOTHING

    @property
    def endpoint(self) -> Endpoint:
        return endpoint(self.addr, self.port)


Message = Ping | IndirectPing | Ack | Nack | Suspect | Alive | Dead

_KINDS: dict[type, Kind] = {
    Ping: Kind.PING,
    IndirectPing: Kind.INDIRECT_PING,
    Ack: Kind.ACK,
    Nack: Kind.NACK,
    Suspect: Kind.SUSPECT,
    Alive: Kind.ALIVE,
    Dead: Kind.DEAD,
}
_HEADS = {type_: bytes((kind,)) for type_, kind in _KINDS.items()}
_DECODERS: dict[int, msgspec.msgpack.Decoder[Message]] = {
    kind: msgspec.msgpack.Decoder(type_) for type_, kind in _KINDS.items()
}
_encoder = msgspec.msgpack.Encoder()


def encode(message: Message) -> bytes:
    return _HEADS[type(message)] + _encoder.encode(message)


def decode(data: bytes) -> Message:
    """Decode one message. Raises Malformed."""
    decoder = _DECODERS.get(data[0]) if data else None
    if decoder is None:
        raise Malformed(f"a message of kind {data[0]} is not expected here" if data else "an empty message")
    try:
        return decoder.decode(data[1:])
    except UNREADABLE as error:
        raise Malformed(f"a message of kind {Kind(data[0]).name}: {error}") from None


def blob(value: Raw) -> bytes:
    """Return the bytes in a MessagePack str or bin value. Go encodes arbitrary bytes as str."""
    data = bytes(value)
    head = data[0] if data else 0xC0
    if head == 0xC0:
        return b""
    if 0xA0 <= head <= 0xBF:
        return data[1:]
    skipped = {0xD9: 2, 0xC4: 2, 0xDA: 3, 0xC5: 3, 0xDB: 5, 0xC6: 5}.get(head)
    if skipped is None:
        raise Malformed(f"a MessagePack value that begins with {head:#x} stands where octets belong")
    return data[skipped:]


def raw(data: bytes) -> Raw:
    """Encode bytes as a MessagePack str, as Go does, for compatibility with old peers."""
    if len(data) < 32:
        return Raw(bytes((0xA0 | len(data),)) + data)
    return Raw(b"\xda" + len(data).to_bytes(2, "big") + data)


def endpoint(address: Raw, port: int) -> Endpoint:
    """Decode an IPv4, IPv4-mapped or IPv6 address and a port. Raises Malformed."""
    octets = blob(address)
    if len(octets) == 16 and octets.startswith(b"\0" * 10 + b"\xff\xff"):
        octets = octets[12:]
    if len(octets) not in (4, 16) or port == 0:
        raise Malformed(f"{len(octets)} octets and port {port} are no address")
    return socket.inet_ntop(socket.AF_INET if len(octets) == 4 else socket.AF_INET6, octets), port


def octets(host: str) -> Raw:
    """Encode an IP address for a message."""
    return raw(socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host))
