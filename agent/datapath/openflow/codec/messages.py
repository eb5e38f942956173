"""Encode outgoing OpenFlow 1.5 messages."""

from __future__ import annotations

import enum
import struct
from collections.abc import Callable, Iterable
from dataclasses import dataclass

import msgspec

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec.errors import CodecError

VERSION = 6

HELLO, ERROR, ECHO_REQUEST, ECHO_REPLY, EXPERIMENTER, FEATURES_REQUEST, FEATURES_REPLY = range(7)
GET_CONFIG_REQUEST, GET_CONFIG_REPLY, SET_CONFIG, PACKET_IN, FLOW_REMOVED, PORT_STATUS, PACKET_OUT = range(
    7, 14
)
FLOW_MOD, GROUP_MOD, PORT_MOD, TABLE_MOD, MULTIPART_REQUEST, MULTIPART_REPLY = range(14, 20)
BARRIER_REQUEST, BARRIER_REPLY = 20, 21
ROLE_REQUEST, ROLE_REPLY, GET_ASYNC_REQUEST, GET_ASYNC_REPLY, SET_ASYNC, METER_MOD = range(24, 30)
REQUEST_FORWARD, BUNDLE_CONTROL, BUNDLE_ADD = 32, 33, 34

NX_SET_PACKET_IN_FORMAT, NX_SET_CONTROLLER_ID, NX_RESUME, NX_PACKET_IN2 = 16, 20, 28, 30

NO_BUFFER = 0xFFFFFFFF
MAX_LENGTH = 0xFFFF
ALL_TABLES = 0xFF


class FlowCommand(enum.IntEnum):
    ADD = 0
    MODIFY = 1
    MODIFY_STRICT = 2
    DELETE = 3
    DELETE_STRICT = 4


class Multipart(enum.IntEnum):
    DESC = 0
    FLOW_DESC = 1
    AGGREGATE = 2
    TABLE = 3
    PORT_STATS = 4
    GROUP_STATS = 6
    GROUP_DESC = 7
    METER_STATS = 9
    METER_CONFIG = 10
    TABLE_FEATURES = 12
    PORT_DESC = 13
    FLOW_MONITOR = 16


class BundleControl(enum.IntEnum):
    OPEN_REQUEST = 0
    OPEN_REPLY = 1
    CLOSE_REQUEST = 2
    CLOSE_REPLY = 3
    COMMIT_REQUEST = 4
    COMMIT_REPLY = 5
    DISCARD_REQUEST = 6
    DISCARD_REPLY = 7


ATOMIC, ORDERED = 1, 2

_HEADER = struct.Struct("!BBHI")


def message(kind: int, xid: int, body: bytes = b"") -> bytes:
    length = 8 + len(body)
    if length > MAX_LENGTH:
        raise CodecError(f"a message of type {kind} would be {length} bytes long; {MAX_LENGTH} is the limit")
    return _HEADER.pack(VERSION, kind, length, xid) + body


def hello(xid: int) -> bytes:
    """Encode a hello that offers only OpenFlow 1.5."""
    return message(HELLO, xid, struct.pack("!HHI", 1, 8, 1 << VERSION))


def echo_request(xid: int, data: bytes = b"") -> bytes:
    return message(ECHO_REQUEST, xid, data)


def echo_reply(xid: int, data: bytes = b"") -> bytes:
    return message(ECHO_REPLY, xid, data)


def features_request(xid: int) -> bytes:
    return message(FEATURES_REQUEST, xid)


def barrier_request(xid: int) -> bytes:
    return message(BARRIER_REQUEST, xid)


def set_config(xid: int, miss_send_len: int = 0xFFFF) -> bytes:
    """Encode SET_CONFIG. OVS's management socket sends packet-ins and port changes only after it receives a
    nonzero ``miss_send_len``.
    """
    return message(SET_CONFIG, xid, struct.pack("!HH", 0, miss_send_len))


def port_mod(xid: int, port: int, mac: str, config: int, mask: int) -> bytes:
    """Set the OFPPC_ bits in ``mask``. The switch refuses the message unless the port has this MAC."""
    address = bytes.fromhex(mac.replace(":", ""))
    return message(PORT_MOD, xid, struct.pack("!I4x6s2xII", port, address, config, mask))


def role_request(xid: int, role: int, generation: int = 0) -> bytes:
    """Encode a role request: 0 queries the role, 1 is equal, 2 master, 3 slave."""
    return message(ROLE_REQUEST, xid, struct.pack("!IH2xQ", role, 0xFFFF, generation))


def set_async(xid: int, masks: Iterable[tuple[int, int]]) -> bytes:
    """Subscribe to asynchronous messages. ``masks`` holds (property, bit mask of reasons) pairs."""
    return message(SET_ASYNC, xid, b"".join(struct.pack("!HHI", kind, 8, mask) for kind, mask in masks))


def forward_requests(xid: int) -> bytes:
    """Subscribe to the group-mods and meter-mods of other clients. Other subscriptions stay as they are."""
    return set_async(xid, [(11, 0b11)])  # OFPACPT_REQUESTFORWARD_MASTER, which includes the role "equal"


def experimenter(xid: int, subtype: int, body: bytes) -> bytes:
    return message(EXPERIMENTER, xid, struct.pack("!II", a.NICIRA, subtype) + body)


def set_packet_in_format(xid: int) -> bytes:
    """Select NXT_PACKET_IN2, the packet-in format that carries userdata and continuations."""
    return experimenter(xid, NX_SET_PACKET_IN_FORMAT, struct.pack("!I", 2))


def set_controller_id(xid: int, number: int) -> bytes:
    """Set the connection's controller ID, so that it receives the packets of ``controller(id=N)``."""
    return experimenter(xid, NX_SET_CONTROLLER_ID, struct.pack("!6xH", number))


def resume(xid: int, properties: bytes) -> bytes:
    """Resume a paused packet, given the ``properties`` of its packet-in."""
    return experimenter(xid, NX_RESUME, properties)


def match_field(match: bytes) -> bytes:
    """Wrap match fields in the OpenFlow match header and padding."""
    length = 4 + len(match)
    return struct.pack("!HH", 1, length) + match + bytes(-length % 8)


def packet_out(xid: int, packet: bytes, actions: bytes, match: bytes) -> bytes:
    """Encode a packet-out. ``match`` must set in_port and may set registers."""
    head = struct.pack("!IH2x", NO_BUFFER, len(actions))
    return message(PACKET_OUT, xid, head + match_field(match) + actions + packet)


# --- flows -------------------------------------------------------------------------------------------------

_FLOW_MOD = struct.Struct("!BBHIQQBBHHHIIIHHHH")
_PADDING = tuple(bytes(n) for n in range(8))


def flow_mod(
    xid: int, command: FlowCommand, key: bytes, body: bytes = b"", cookie: int = 0, cookie_mask: int = 0
) -> bytes:
    """Encode a flow-mod message. ``key`` holds the table, priority and match (see codec.flow)."""
    matched = 1 + len(key)  # the key has 3 bytes before the match, the match's header has 4
    length = 48 + matched + (-matched % 8) + len(body)
    if length > MAX_LENGTH:
        raise CodecError(f"a flow of {length} bytes does not fit into one message")
    return (
        _FLOW_MOD.pack(
            VERSION, FLOW_MOD, length, xid, cookie, cookie_mask, key[0], command, 0, 0, key[1] << 8 | key[2],
            NO_BUFFER, a.ANY, a.ANY, 0, 0, 1, matched,
        )
        + key[3:]
        + _PADDING[-matched % 8]
        + body
    )  # fmt: skip


def delete_all_flows(xid: int) -> bytes:
    return flow_mod(xid, FlowCommand.DELETE, bytes((ALL_TABLES, 0, 0)))


def delete_by_cookie(xid: int, cookie: int, mask: int) -> bytes:
    """Encode a flow-mod that deletes, in all tables, the flows whose cookie matches ``cookie``/``mask``."""
    return flow_mod(xid, FlowCommand.DELETE, bytes((ALL_TABLES, 0, 0)), cookie=cookie, cookie_mask=mask)


# bundle-add (header, bundle id, flags), then the flow-mod within it up to its match's header.
_BUNDLED_FLOW = struct.Struct("!BBHIIHHBBHIQQBBHHHIIIHHHH")


def bundled_flow_mods(bundle: int, flags: int) -> Callable[[int, int, int, bytes, bytes], bytes]:
    """Return a fast encoder (xid, command, cookie, key, body) of flow-mods wrapped in bundle-add messages."""
    pack, padding, any_ = _BUNDLED_FLOW.pack, _PADDING, a.ANY

    def add(xid: int, command: int, cookie: int, key: bytes, body: bytes) -> bytes:
        matched = 1 + len(key)
        pad = -matched & 7
        length = 48 + matched + pad + len(body)
        if length > 0xFFEF:
            raise CodecError(f"a flow of {length} bytes does not fit into one message")
        return b"".join((
            pack(
                VERSION, BUNDLE_ADD, length + 16, xid, bundle, 0, flags,
                VERSION, FLOW_MOD, length, xid, cookie, 0, key[0], command, 0, 0, key[1] << 8 | key[2],
                NO_BUFFER, any_, any_, 0, 0, 1, matched,
            ),
            key[3:],
            padding[pad],
            body,
        ))  # fmt: skip

    return add


def bundle_control(xid: int, bundle: int, kind: BundleControl, flags: int = ATOMIC | ORDERED) -> bytes:
    """Encode a bundle control message. All messages of a bundle need the same flags (else error 17,7)."""
    return message(BUNDLE_CONTROL, xid, struct.pack("!IHH", bundle, kind, flags))


def bundle_add(bundle: int, inner: bytes, flags: int = ATOMIC | ORDERED) -> bytes:
    """Wrap an encoded message in a bundle-add message with the same xid."""
    (xid,) = struct.unpack_from("!I", inner, 4)
    return message(BUNDLE_ADD, xid, struct.pack("!IHH", bundle, 0, flags) + inner)


# --- groups and meters -------------------------------------------------------------------------------------

GROUP_ADD, GROUP_MODIFY, GROUP_DELETE, GROUP_INSERT_BUCKET = 0, 1, 2, 3
GROUP_PUT = 0x8000  # OVS only: adds the group, or modifies the one that is there
GROUP_ALL, GROUP_SELECT, GROUP_INDIRECT, GROUP_FAST_FAILOVER = range(4)
GROUP_TYPE_NAMES = ("all", "select", "indirect", "fast_failover")
ALL_GROUPS = 0xFFFFFFFC
ALL_METERS = 0xFFFFFFFF
BUCKETS_PER_MESSAGE = 700
# Make select groups use the datapath's 5-tuple hash. By default OVS omits UDP ports where the datapath allows
# it (userspace, Linux 6.5 and later), which sends all of a client's datagrams to one bucket.
_BY_HASH = struct.pack("!HHIIxxxx16sQ", 0xFFFF, 40, 0x154D, 1, b"dp_hash", 0)
# That hash costs a recirculation and at least 16 megaflows. A group with one bucket hashes the EtherType.
_BY_ETH_TYPE = struct.pack("!HHIIxxxx16sQIHxx", 0xFFFF, 46, 0x154D, 1, b"hash", 0, 0x80000A02, 0xFFFF)
# The fields are in the order in which OVS describes them.
BY_SOURCE = struct.pack("!HHIIxxxx16sQ", 0xFFFF, 86, 0x154D, 1, b"hash", 0) + bytes.fromhex(
    "80001604 ffffffff"  # ipv4_src
    "80003410 ffffffff ffffffff ffffffff ffffffff"  # ipv6_src
    "80001a02 ffff  80001e02 ffff  80002202 ffff"  # tcp_src, udp_src, sctp_src
    "0000"  # padding
)
_LAST_BUCKET = 0xFFFFFFFE
_ALL_BUCKETS = 0xFFFFFFFF


class Bucket(msgspec.Struct, frozen=True):
    """A bucket of an OpenFlow group: actions and, for select groups, a weight."""

    actions: bytes
    weight: int | None = None

    def encode(self, number: int) -> bytes:
        properties = struct.pack("!HHHH", 0, 8, self.weight, 0) if self.weight is not None else b""
        length = 8 + len(self.actions) + len(properties)
        return struct.pack("!HHI", length, len(self.actions), number) + self.actions + properties


@dataclass(frozen=True, slots=True)
class Group:
    """A group of buckets; bucket ids are their positions."""

    number: int
    kind: int = GROUP_ALL
    buckets: tuple[Bucket, ...] = ()
    # Select by the source address and port, in ovs-vswitchd. No cached flow then serves two connections.
    by_source: bool = False

    @property
    def is_describable(self) -> bool:
        """Whether the group's description fits in one message. OVS 3.1 returns garbage for larger ones."""
        return sum(16 + len(bucket.actions) for bucket in self.buckets) <= 0xF800


def group_mods(next_xid: Callable[[], int], command: int, group: Group) -> list[bytes]:
    """Encode the messages that add, modify or delete a group. Many buckets may need several messages."""
    if command == GROUP_DELETE:
        return [_group_mod(next_xid(), GROUP_DELETE, group, b"", _ALL_BUCKETS)]
    encoded = [bucket.encode(number) for number, bucket in enumerate(group.buckets)]
    sent: list[bytes] = []
    chunk: list[bytes] = []
    size = 0
    for bucket in encoded:
        if chunk and (len(chunk) == BUCKETS_PER_MESSAGE or size + len(bucket) > MAX_LENGTH - 64):
            sent.append(b"".join(chunk))
            chunk, size = [], 0
        chunk.append(bucket)
        size += len(bucket)
    sent.append(b"".join(chunk))
    first, *rest = sent
    return [
        _group_mod(next_xid(), command, group, first, _ALL_BUCKETS),
        *(_group_mod(next_xid(), GROUP_INSERT_BUCKET, group, part, _LAST_BUCKET) for part in rest),
    ]


def _group_mod(xid: int, command: int, group: Group, buckets: bytes, where: int) -> bytes:
    head = struct.pack("!HBxIH2xI", command, group.kind, group.number, len(buckets), where)
    chooses = group.kind == GROUP_SELECT and command in (GROUP_ADD, GROUP_MODIFY, GROUP_PUT)
    if group.by_source:
        method = BY_SOURCE
    else:
        method = _BY_ETH_TYPE if len(group.buckets) == 1 else _BY_HASH
    return message(GROUP_MOD, xid, head + buckets + (method if chooses else b""))


METER_ADD, METER_MODIFY, METER_DELETE = 0, 1, 2
METER_KBPS, METER_PKTPS, METER_BURST = 1, 2, 4


class Meter(msgspec.Struct, frozen=True):
    """A rate limit in packets (or kilobits) per second, with a burst size. Excess packets are dropped."""

    number: int
    rate: int
    burst: int
    flags: int = msgspec.field(default=METER_PKTPS | METER_BURST)


def meter_mod(xid: int, command: int, meter: Meter) -> bytes:
    band = b"" if command == METER_DELETE else struct.pack("!HHII4x", 1, 16, meter.rate, meter.burst)
    return message(METER_MOD, xid, struct.pack("!HHI", command, meter.flags, meter.number) + band)


# --- multipart requests ---


def multipart_request(xid: int, kind: Multipart, body: bytes = b"", more: bool = False) -> bytes:
    return message(MULTIPART_REQUEST, xid, struct.pack("!HH4x", kind, 1 if more else 0) + body)


def flow_desc_request(
    xid: int, table: int = ALL_TABLES, cookie: int = 0, cookie_mask: int = 0, match: bytes = b""
) -> bytes:
    """Request a dump of flows, filtered by table, cookie and (non-strict) ``match``."""
    head = struct.pack("!B3xII4xQQ", table, a.ANY, a.ANY, cookie, cookie_mask)
    return multipart_request(xid, Multipart.FLOW_DESC, head + match_field(match))


def group_desc_request(xid: int) -> bytes:
    return multipart_request(xid, Multipart.GROUP_DESC, struct.pack("!I4x", ALL_GROUPS))


def meter_config_request(xid: int) -> bytes:
    return multipart_request(xid, Multipart.METER_CONFIG, struct.pack("!I4x", ALL_METERS))


def meter_stats_request(xid: int) -> bytes:
    return multipart_request(xid, Multipart.METER_STATS, struct.pack("!I4x", ALL_METERS))


def port_desc_request(xid: int) -> bytes:
    return multipart_request(xid, Multipart.PORT_DESC, struct.pack("!I4x", a.ANY))


MONITOR_INITIAL, MONITOR_ADD, MONITOR_REMOVED, MONITOR_MODIFY, MONITOR_INSTRUCTIONS = 1, 2, 4, 8, 16


def flow_monitor_request(xid: int, monitor: int, table: int = ALL_TABLES, flags: int = 30) -> bytes:
    """Subscribe to flow changes made by any client, in one table or all."""
    return multipart_request(xid, Multipart.FLOW_MONITOR, _flow_monitor(monitor, table, flags))


def table_monitors_request(xid: int, tables: Iterable[int]) -> bytes:
    """Subscribe to flow changes in each of ``tables``. The updates have no instructions."""
    flags = MONITOR_ADD | MONITOR_REMOVED | MONITOR_MODIFY
    body = b"".join(_flow_monitor(table, table, flags) for table in tables)
    return multipart_request(xid, Multipart.FLOW_MONITOR, body)


def _flow_monitor(monitor: int, table: int, flags: int) -> bytes:
    return struct.pack("!IIIHBB", monitor, a.ANY, a.ANY, flags, table, 0) + match_field(b"")
