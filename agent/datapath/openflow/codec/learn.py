"""Encode the learn action, with which a packet installs a new flow.

The learned flow is described by *specs*, built by the functions here: match fields (set to a constant or to a
field of the packet) and loads. Field headers are those that OVS uses in dumps, so a dumped flow equals the
desired flow byte for byte.
"""

from __future__ import annotations

import struct

from agent.datapath.openflow.codec.actions import NX_LEARN, NX_LEARN2, _experimenter
from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.fields import OLDER_HEADERS, Field

DELETE_LEARNED = 2  # delete learned flows with the flow that created them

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
    """Make the learned flow match ``field`` against the current packet's value of ``source``."""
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
    """Make the learned flow load the current packet's value into bits first..last of a field."""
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
    """Encode an action that adds the described flow to ``table``. Timeouts are in seconds; 0 means none.
    ``fin_idle_timeout`` applies after TCP FIN or RST. ``limit`` caps the table's flows with this cookie.
    """
    head = struct.pack(
        "!HHHQHBxHH", idle_timeout, hard_timeout, priority, cookie, flags, table, fin_idle_timeout, 0
    )
    if limit:
        return _experimenter(NX_LEARN2, head + struct.pack("!I4x", limit) + b"".join(specs))
    return _experimenter(NX_LEARN, head + b"".join(specs))
