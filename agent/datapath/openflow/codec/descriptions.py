"""Decode multipart replies that describe flows, groups, meters, ports and tables. Raises only CodecError."""

from __future__ import annotations

import struct
from collections.abc import Iterator

import msgspec

from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import BY_SOURCE, Bucket, Group, Meter


class Port(msgspec.Struct, frozen=True):
    number: int
    name: str
    mac: str
    is_down: bool
    config: int = 0  # the OFPPC_ bits


class FlowRecord(msgspec.Struct, frozen=True):
    """A dumped flow with its timeouts and counters."""

    flow: Flow
    idle_timeout: int
    hard_timeout: int
    flags: int
    packets: int
    bytes: int
    age: float = 0.0  # seconds since the flow was added


class FlowUpdate(msgspec.Struct, frozen=True):
    """A flow monitor event: initial, added, removed, modified, abbreviated (own change), paused, resumed."""

    event: str
    table: int
    priority: int
    cookie: int
    match: bytes
    body: bytes


def properties(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield (type, value) for each TLV property. Lengths exclude the padding to 8 bytes."""
    offset, end = 0, len(data)
    while offset < end:
        kind, length = struct.unpack_from("!HH", data, offset)
        if length < 4 or offset + length > end:
            raise CodecError(f"property {kind} has the length {length} with {end - offset} bytes left")
        yield kind, data[offset + 4 : offset + length]
        offset += length + -length % 8


def _records(data: bytes, what: str, minimum: int, length_at: int = 0) -> Iterator[bytes]:
    """Split data into records, each of which has its length at offset ``length_at``."""
    offset, end = 0, len(data)
    while offset < end:
        if end - offset < minimum:
            raise CodecError(f"a {what} of {end - offset} bytes; {minimum} is the least")
        (length,) = struct.unpack_from("!H", data, offset + length_at)
        if length < minimum or offset + length > end:
            raise CodecError(f"a {what} has the length {length} with {end - offset} bytes left")
        yield data[offset : offset + length]
        offset += length


def _match_end(data: bytes, offset: int) -> tuple[bytes, int]:
    """Return the match at ``offset`` without its header, and the offset after its padding."""
    kind, length = struct.unpack_from("!HH", data, offset)
    end = offset + length + -length % 8
    if kind != 1 or length < 4 or end > len(data):
        raise CodecError(f"a match of type {kind} and length {length} with {len(data) - offset} bytes left")
    return data[offset + 4 : offset + length], end


_FLOW_HEAD = struct.Struct("!H2xBxHHHHHQHH")
_NO_PACKETS = struct.pack("!HBBQ", 0x8002, 4 << 1, 8, 0)  # the statistics field OXS_OF_PACKET_COUNT


def flows(body: bytes) -> list[Flow]:
    """Decode the flows of a FLOW_DESC reply without counters; the fast path for comparing 100,000 flows."""
    found: list[Flow] = []
    append = found.append
    unpack = _FLOW_HEAD.unpack_from
    offset, end = 0, len(body)
    try:
        while offset < end:
            length, _, _, _, _, _, _, cookie, kind, matched = unpack(body, offset)
            stop = offset + length
            stats_at = offset + 24 + matched + (-matched & 7)
            if kind != 1 or matched < 4 or length < 32 or stop > end or stats_at + 4 > stop:
                raise CodecError(f"a flow of {length} bytes has the invalid match length {matched}")
            stats = body[stats_at + 2] << 8 | body[stats_at + 3]
            body_at = stats_at + stats + (-stats & 7)
            if stats < 4 or body_at > stop:
                raise CodecError(f"a flow's statistics of {stats} bytes do not fit into it")
            # the key is table, priority, match: bytes 4 and 6..7 of the record, then the match
            key = body[offset + 4 : offset + 5] + body[offset + 6 : offset + 8]
            append(Flow(key + body[offset + 28 : offset + 24 + matched], cookie, body[body_at:stop]))
            offset = stop
    except struct.error as error:
        raise CodecError(f"a flow description breaks off: {error}") from None
    return found


def flow_records(body: bytes) -> list[FlowRecord]:
    """The flows of a FLOW_DESC reply with time-outs and counters."""
    found = []
    offset = 0
    for raw, flow in zip(_records(body, "flow", 32), flows(body), strict=True):
        _, _, _, idle, hard, flags, _, _, _, matched = _FLOW_HEAD.unpack_from(raw)
        at = 24 + matched + -matched % 8
        (length,) = struct.unpack_from("!H", raw, at + 2)
        packets = octets = 0
        age = 0.0
        offset = at + 4
        while offset + 4 <= at + length:
            number, size = raw[offset + 2] >> 1, raw[offset + 3]
            value = int.from_bytes(raw[offset + 4 : offset + 4 + size], "big")
            if number == 0:
                age = (value >> 32) + (value & 0xFFFFFFFF) / 1e9
            elif number == 4:
                packets = value
            elif number == 5:
                octets = value
            offset += 4 + size
        found.append(FlowRecord(flow, idle, hard, flags, packets, octets, age))
    return found


def used_flow_records(body: bytes) -> list[FlowRecord]:
    """Like ``flow_records``, but skip flows with no packets (the majority) without decoding them."""
    used = b"".join(raw for raw in _records(body, "flow", 32) if _NO_PACKETS not in raw)
    return flow_records(used)


def groups(body: bytes) -> list[Group]:
    """The groups of a GROUP_DESC reply."""
    found = []
    try:
        for raw in _records(body, "group", 16):
            _, kind, number, size = struct.unpack_from("!HBxIH", raw)
            buckets = []
            for bucket in _records(raw[16 : 16 + size], "bucket", 8):
                (actions,) = struct.unpack_from("!2xH", bucket)
                weight = None
                for prop, value in properties(bucket[8 + actions :]):
                    if prop == 0:
                        (weight,) = struct.unpack_from("!H", value)
                buckets.append(Bucket(bucket[8 : 8 + actions], weight))
            found.append(Group(number, kind, tuple(buckets), by_source=raw[16 + size :] == BY_SOURCE))
    except (struct.error, IndexError) as error:
        raise CodecError(f"a group description breaks off: {error}") from None
    return found


def table_sizes(body: bytes) -> Iterator[tuple[int, int]]:
    """Yield each table's number and flow count."""
    try:
        yield from struct.iter_unpack("!B3xI16x", body)
    except struct.error as error:
        raise CodecError(f"the tables' statistics break off: {error}") from None


def dropped_by_meters(data: bytes) -> Iterator[tuple[int, int]]:
    """Yield each meter's ID and the number of packets that it dropped."""
    for record in _records(data, "meter's statistics", 40, length_at=4):
        (number,) = struct.unpack_from("!I", record)
        yield number, sum(struct.unpack_from("!Q", record, at)[0] for at in range(40, len(record), 16))


def meters(body: bytes) -> list[Meter]:
    """Decode a METER_CONFIG reply. Only each meter's last band is kept; the agent's meters have one."""
    found = []
    try:
        for raw in _records(body, "meter", 8):
            _, flags, number = struct.unpack_from("!HHI", raw)
            rate = burst = 0
            for band in _records(raw[8:], "meter band", 12, length_at=2):
                _, _, rate, burst = struct.unpack_from("!HHII", band)
            found.append(Meter(number, rate, burst, flags))
    except struct.error as error:
        raise CodecError(f"a meter description breaks off: {error}") from None
    return found


def ports(body: bytes) -> list[Port]:
    """The ports of a PORT_DESC reply or of a port status."""
    found = []
    try:
        for raw in _records(body, "port", 40, length_at=4):
            number, _, mac, name, config, state = struct.unpack_from("!IH2x6s2x16sII", raw)
            text = name.split(b"\0")[0].decode(errors="replace")
            found.append(Port(number, text, mac.hex(":"), bool(config & 1 or state & 1), config))
    except struct.error as error:
        raise CodecError(f"a port description breaks off: {error}") from None
    return found


TABLE_FEATURES_LENGTH = 64


def table_features(body: bytes) -> list[tuple[int, str, bytes]]:
    """(number, name, whole record) of each table of a TABLE_FEATURES reply."""
    return [
        (raw[2], raw[8:40].split(b"\0")[0].decode(errors="replace"), raw)
        for raw in _records(body, "table", TABLE_FEATURES_LENGTH)
    ]


def renamed_table(record: bytes, name: str) -> bytes:
    """Build the request that renames a table: its record without properties, with the "modify" command. OVS
    permits only that command, and only in a single-part message.
    """
    head = struct.pack("!HBB", TABLE_FEATURES_LENGTH, record[2], 1)
    return head + record[4:8] + name.encode()[:31].ljust(32, b"\0") + record[40:TABLE_FEATURES_LENGTH]


_UPDATES = {
    0: "initial",
    1: "added",
    2: "removed",
    3: "modified",
    4: "abbreviated",
    5: "paused",
    6: "resumed",
}


def flow_updates(body: bytes) -> list[FlowUpdate]:
    """The updates in a message of a flow monitor."""
    found = []
    try:
        for raw in _records(body, "flow update", 8):
            (number,) = struct.unpack_from("!2xH", raw)
            event = _UPDATES.get(number, str(number))
            if number > 3:
                found.append(FlowUpdate(event, 0, 0, 0, b"", b""))
                continue
            table, _, _, _, priority, cookie = struct.unpack_from("!BBHHH4xQ", raw, 4)
            match, end = _match_end(raw, 24)
            found.append(FlowUpdate(event, table, priority, cookie, match, raw[end:]))
    except struct.error as error:
        raise CodecError(f"a flow update breaks off: {error}") from None
    return found
