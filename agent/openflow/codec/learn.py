"""The learn action: a flow that a packet writes while it passes.

The description of the learned flow is a list of *specs*, each of them bytes made by one of the functions
here: fields of the learned match (equal to a constant, or to a field of the packet), and writes that the
learned flow will do. Fields are named as OVS names them when it describes a flow: what is found in a switch
is then equal to what is wanted, byte by byte.
"""

from __future__ import annotations

import struct

from agent.openflow.codec.actions import NX_LEARN, NX_LEARN2, _experimenter
from agent.openflow.codec.errors import CodecError
from agent.openflow.codec.fields import OLDER_HEADERS, Field

DELETE_LEARNED = 2  # what was learned ends with the flow that has the action

# Bits of a spec's header: what it describes, and where its value comes from.
_LOAD = 1 << 11
_OUTPUT = 2 << 11
_CONSTANT = 1 << 13


def _header(field: Field) -> bytes:
    return OLDER_HEADERS.get(field, field.header)


def _constant(value: int, bits: int) -> bytes:
    return value.to_bytes(-(-bits // 16) * 2, "big")


def match_value(field: Field, value: int) -> bytes:
    """The learned flow matches the field with a constant."""
    bits = field.bits
    return struct.pack("!H", _CONSTANT | bits) + _constant(value, bits) + _header(field) + b"\0\0"


def match_bits(field: Field, value: int, first: int, last: int) -> bytes:
    """The learned flow matches bits first..last of the field with a constant."""
    bits = last - first + 1
    head = struct.pack("!H", _CONSTANT | bits)
    return head + _constant(value, bits) + _header(field) + struct.pack("!H", first)


def match_field(field: Field, source: Field) -> bytes:
    """The learned flow matches ``field`` with what the present packet has in ``source``."""
    if field.bits != source.bits:
        raise CodecError(f"learn: {field.name} and {source.name} differ in width")
    return struct.pack("!H", field.bits) + _header(source) + b"\0\0" + _header(field) + b"\0\0"


def load_value(field: Field, value: int, first: int, last: int) -> bytes:
    """The learned flow writes a constant into bits first..last of a field."""
    bits = last - first + 1
    return (
        struct.pack("!H", _LOAD | _CONSTANT | bits)
        + _constant(value, bits)
        + _header(field)
        + struct.pack("!H", first)
    )


def load_field(field: Field, first: int, last: int) -> bytes:
    """The learned flow writes into bits first..last of a field what they are now."""
    bits = last - first + 1
    return struct.pack("!H4sH4sH", _LOAD | bits, _header(field), first, _header(field), first)


def learn(
    table: int,
    *specs: bytes,
    priority: int,
    cookie: int,
    idle_timeout: int = 0,
    hard_timeout: int = 0,
    fin_idle_timeout: int = 0,
    flags: int = 0,
    limit: int = 0,
) -> bytes:
    """Adds the described flow to ``table``. Time-outs in seconds; 0 is none. ``fin_idle_timeout`` is the idle
    time-out from the end of a TCP connection on. ``limit``: of flows with this cookie in the table."""
    head = struct.pack(
        "!HHHQHBxHH", idle_timeout, hard_timeout, priority, cookie, flags, table, fin_idle_timeout, 0
    )
    if limit:
        return _experimenter(NX_LEARN2, head + struct.pack("!I4x", limit) + b"".join(specs))
    return _experimenter(NX_LEARN, head + b"".join(specs))
