"""Encode OpenFlow 1.5 actions exactly as OVS does, with one function per action.

Concatenate actions, then wrap them for a flow with ``instructions``. Each is a multiple of 8 bytes long.
"""

from __future__ import annotations

import functools
import ipaddress
import struct
from collections.abc import Iterator

from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.fields import Field
from agent.datapath.openflow.codec.match import _mac

# Reserved port numbers (OpenFlow 1.5).
IN_PORT, TABLE, NORMAL, FLOOD, ALL, CONTROLLER, LOCAL, ANY = (
    0xFFFFFFF8, 0xFFFFFFF9, 0xFFFFFFFA, 0xFFFFFFFB, 0xFFFFFFFC, 0xFFFFFFFD, 0xFFFFFFFE, 0xFFFFFFFF,
)  # fmt: skip

EXPERIMENTER = 0xFFFF
NICIRA = 0x2320

OUTPUT, PUSH_VLAN, POP_VLAN, SET_QUEUE, GROUP, DEC_TTL, SET_FIELD, COPY_FIELD, METER = (
    0, 17, 18, 21, 22, 24, 25, 28, 29,
)  # fmt: skip
NX_RESUBMIT_TABLE, NX_OUTPUT_REG, NX_LEARN, NX_CONJUNCTION, NX_CT, NX_NAT, NX_CONTROLLER2 = (
    14, 15, 16, 34, 35, 36, 37,
)  # fmt: skip
NX_BUNDLE_LOAD, NX_CLONE, NX_CT_CLEAR, NX_LEARN2 = 13, 42, 43, 45

NO_TABLE = 0xFF
NO_PORT = 0xFFFF
CT_COMMIT, CT_FORCE = 1, 2
NAT_SRC, NAT_DST = 1, 2


def _padded(data: bytes) -> bytes:
    return data + bytes(-len(data) % 8)


def _experimenter(subtype: int, body: bytes) -> bytes:
    """Encode a Nicira extension action. Its length field includes the padding."""
    length = 10 + len(body)
    length += -length % 8
    return struct.pack("!HHIH", EXPERIMENTER, length, NICIRA, subtype) + body + bytes(length - 10 - len(body))


def output(port: int) -> bytes:
    return struct.pack("!HHIH6x", OUTPUT, 16, port, 0xFFFF if port == CONTROLLER else 0)


def _range(start: int, stop: int) -> int:
    """Encode the bit range start..stop in Nicira's ofs_nbits format."""
    return start << 6 | stop - start


def output_field(field: Field, start: int = 0, stop: int | None = None) -> bytes:
    """Output to the port whose number is stored in a field."""
    stop = field.bits - 1 if stop is None else stop
    return _experimenter(NX_OUTPUT_REG, struct.pack("!H4sH6x", _range(start, stop), field.header, 0xFFFF))


def group(number: int) -> bytes:
    return struct.pack("!HHI", GROUP, 8, number)


def meter(number: int) -> bytes:
    return struct.pack("!HHI", METER, 8, number)


def dec_ttl() -> bytes:
    return struct.pack("!HH4x", DEC_TTL, 8)


def push_vlan(ethertype: int = 0x8100) -> bytes:
    return struct.pack("!HHH2x", PUSH_VLAN, 8, ethertype)


def pop_vlan() -> bytes:
    return struct.pack("!HH4x", POP_VLAN, 8)


def set_field(field: Field, value: int, mask: int | None = None) -> bytes:
    """Set a field, or only its masked bits."""
    full = (1 << field.size * 8) - 1
    if value > full or (mask is not None and (mask > full or value & ~mask)):
        raise CodecError(f"set_field on {field.name}: {value:#x} does not fit into {(mask or full):#x}")
    if mask is None or mask == full:
        oxm = field.header + value.to_bytes(field.size, "big")
    else:
        oxm = field.masked_header + value.to_bytes(field.size, "big") + mask.to_bytes(field.size, "big")
    body = _padded(struct.pack("!HH", SET_FIELD, 0) + oxm)
    return struct.pack("!HH", SET_FIELD, len(body)) + body[4:]


def set_mac(field: Field, mac: str) -> bytes:
    return set_field(field, _mac(mac))


def set_address(field: Field, address: ipaddress.IPv4Address | ipaddress.IPv6Address) -> bytes:
    return set_field(field, int(address))


def load(register: int, value: int, mask: int = 0xFFFFFFFF) -> bytes:
    """Set a register, or only its masked bits."""
    return set_field(f.REG[register], value, mask)


def move(source: Field, target: Field, bits: tuple[int, int] | None = None, to: int | None = None) -> bytes:
    """Copy ``bits`` (first, last; by default all) of one field into another, starting at bit ``to``."""
    first, last = bits if bits is not None else (0, source.bits - 1)
    start = first if to is None else to
    return struct.pack(
        "!HHHHH2x4s4s4x", COPY_FIELD, 24, last - first + 1, first, start, source.header, target.header
    )


@functools.cache
def resubmit(table: int, port: int = 0xFFF8) -> bytes:
    """Run the packet through a table, then continue with the next action."""
    return _experimenter(NX_RESUBMIT_TABLE, struct.pack("!HB3x", port, table))


def load_live_port(port: int, field: Field, start: int, stop: int) -> bytes:
    """Write ``port`` into 16 bits of a field if the port is live, and NO_PORT otherwise.

    This is an active-backup bundle with one member.
    """
    member_type = 2  # NXM_OF_IN_PORT
    body = struct.pack("!6xIHH4s4xH", member_type, 1, _range(start, stop), field.header, port)
    return _experimenter(NX_BUNDLE_LOAD, body)


_CONJUNCTION = struct.Struct("!HHIHBBI")


def conjunction(number: int, clause: int, clauses: int) -> bytes:
    """Mark clause ``clause`` (1-based) of ``clauses`` as matched for conjunction ``number``."""
    return _CONJUNCTION.pack(EXPERIMENTER, 16, NICIRA, NX_CONJUNCTION, clause - 1, clauses, number)


CONJUNCTION_HEAD = _CONJUNCTION.pack(EXPERIMENTER, 16, NICIRA, NX_CONJUNCTION, 0, 0, 0)[:10]


def nat(
    source: str | None = None,
    target: str | None = None,
    port: int | None = None,
) -> bytes:
    """Encode the NAT action of ``ct``. Without arguments, it applies the connection's existing NAT."""
    if source is None and target is None:
        return _experimenter(NX_NAT, bytes(6))
    address = ipaddress.ip_address(source if source is not None else target or "")
    present = 1 if address.version == 4 else 4
    body = address.packed
    if port is not None:
        present |= 0x10
        body += struct.pack("!H", port)
    return _experimenter(
        NX_NAT, struct.pack("!2xHH", NAT_SRC if source is not None else NAT_DST, present) + body
    )


def nat_on_collision() -> bytes:
    """Encode the NAT action of ``ct`` that changes only the source port, and only if it is in use."""
    return _experimenter(NX_NAT, struct.pack("!2xHH", NAT_SRC, 0))


def ct(
    zone: int | tuple[Field, int, int],
    *,
    table: int = NO_TABLE,
    commit: bool = False,
    force: bool = False,
    nat: bytes = b"",
    execute: bytes = b"",
) -> bytes:
    """Look up, and optionally commit, the connection in a conntrack zone, then continue in ``table``.

    ``zone`` is a number, or (field, first bit, last bit). ``execute`` holds set_field and move actions on
    ct_mark and ct_label, which require ``commit``. ``force`` replaces an entry of the opposite direction.
    """
    if isinstance(zone, tuple):
        source, where = int.from_bytes(zone[0].header, "big"), _range(zone[1], zone[2])
    else:
        source, where = 0, zone
    flags = (CT_COMMIT if commit else 0) | (CT_FORCE if force else 0)
    return _experimenter(NX_CT, struct.pack("!HIHB3xH", flags, source, where, table, 0) + nat + execute)


def ct_clear() -> bytes:
    return _experimenter(NX_CT_CLEAR, b"")


def clone(actions: bytes) -> bytes:
    """Apply actions to a copy of the packet, so that meters and modifications spare the original."""
    return _experimenter(NX_CLONE, bytes(6) + actions)


def controller(controller_id: int, userdata: bytes = b"", *, pause: bool = False, reason: int = 0) -> bytes:
    """Encode an action that sends a packet-in to this controller ID. Reason 0 is "no match"."""
    body = bytes(6)
    if controller_id:
        body += struct.pack("!HHH2x", 1, 8, controller_id)
    if reason != 1:
        body += struct.pack("!HHB3x", 2, 5, reason)
    if userdata:
        body += _padded(struct.pack("!HH", 3, 4 + len(userdata)) + userdata)
    if pause:
        body += struct.pack("!HH4x", 4, 4)
    return _experimenter(NX_CONTROLLER2, body)


# --- instructions ------------------------------------------------------------------------------------------

MAX_ACTIONS = 0xFE00  # bytes; a flow-mod has room for the match as well

GOTO, WRITE_METADATA, WRITE_ACTIONS, APPLY_ACTIONS, CLEAR_ACTIONS = 1, 2, 3, 4, 5


@functools.cache
def goto(table: int) -> bytes:
    """Encode a goto-table instruction. The target must come after the flow's own table."""
    return struct.pack("!HHB3x", GOTO, 8, table)


def apply(actions: bytes) -> bytes:
    """Encode an apply-actions instruction; empty if there are no actions."""
    if not actions:
        return b""
    if len(actions) > MAX_ACTIONS:
        raise CodecError(f"{len(actions)} bytes of actions do not fit into one flow")
    return struct.pack("!HH4x", APPLY_ACTIONS, 8 + len(actions)) + actions


def instructions(*actions: bytes, goto_table: int | None = None) -> bytes:
    """Encode a flow's actions and optional goto-table. With neither, the flow drops packets."""
    return apply(b"".join(actions)) + (goto(goto_table) if goto_table is not None else b"")


def walk(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield (type, bytes) for each action in a list. Also works for instructions, which are framed alike."""
    offset, end = 0, len(data)
    while offset < end:
        if end - offset < 4:
            raise CodecError("an action list ends inside of an action's header")
        kind, length = struct.unpack_from("!HH", data, offset)
        if length < 8 or length % 8 or offset + length > end:
            raise CodecError(f"action {kind} has the length {length} with {end - offset} bytes left")
        yield kind, data[offset : offset + length]
        offset += length
