"""Convert flow records to and from the messages of FlowExportService and FlowStreamService."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import reduce
from operator import attrgetter, itemgetter, or_
from typing import Any

import msgspec
from google.protobuf.message import DecodeError
from google.protobuf.timestamp_pb2 import Timestamp

from apis.envelope import EnvelopeError, read_varint, varint
from apis.flow import columns
from apis.flow import v1alpha1_pb2 as pb
from apis.flow.batch import Batch
from apis.flow.domains import is_domain_name
from apis.flow.record import Flow
from apis.flow.values import ADDRESSES, MalformedError, Memo, address_bytes

EXPORT_SERVICE = f"{pb.DESCRIPTOR.package}.FlowExportService"
STREAM_SERVICE = f"{pb.DESCRIPTOR.package}.FlowStreamService"
MAX_MESSAGE = 4 << 20  # the default limit of gRPC servers
MAX_TEXT = 65535  # bytes of a record's names, and of its HTTP requests

# The fields of the message Kubernetes have the names of a record's.
_KUBERNETES = [field.name for field in pb.Kubernetes.DESCRIPTOR.fields]
_kubernetes_values = attrgetter(*_KUBERNETES)
_COUNTS = [field.name for field in pb.Stats.DESCRIPTOR.fields]


def _kubernetes_bytes(values: tuple[Any, ...]) -> bytes:
    given = {name: value for name, value in zip(_KUBERNETES, values, strict=True) if value}
    for name in given.keys() & {"destination_cluster_ip", "destination_service_ip", "egress_ip"}:
        given[name] = address_bytes(given[name])
    for name in given.keys() & {"source_pod_labels", "destination_pod_labels"}:
        given[name] = {"labels": msgspec.json.decode(given[name])}
    return pb.Kubernetes(**given).SerializeToString()


def _ip_bytes(pair: tuple[str, str]) -> bytes:
    version = pb.IP_VERSION_6 if ":" in pair[1] else pb.IP_VERSION_4
    return pb.IP(
        version=version, source=address_bytes(pair[0]), destination=address_bytes(pair[1])
    ).SerializeToString()


_KUBERNETES_BYTES = Memo(_kubernetes_bytes)
_IP_BYTES = Memo(_ip_bytes)
# Upstream needs each part to be there, and empty bytes would not be sent: hence a first field that is 0.
_EMPTY = b"\x08\x00"
_TIME_BYTES = Memo[int, bytes](lambda time: Timestamp(seconds=time).SerializeToString() or _EMPTY, 1 << 20)


def encode(flows: Iterable[Flow], domain: int, now: int, dropped: int = 0) -> bytes:
    """Encode records as an ExportRequest, which is also a valid GetFlowsResponse."""
    batch = pb.ShallowFlows(dropped_count=dropped)
    origin = pb.IPFIX(export_time=Timestamp(seconds=now), observation_domain_id=domain)
    add = batch.flows.add
    for flow in flows:
        message = add()
        message.ipfix.CopyFrom(origin)
        message.start_ts = _TIME_BYTES[flow.flow_start_seconds]
        message.end_ts = _TIME_BYTES[flow.flow_end_seconds]
        message.end_reason = flow.flow_end_reason  # type: ignore[assignment]
        message.ip = _IP_BYTES[flow.source_ip, flow.destination_ip]
        message.k8s = _KUBERNETES_BYTES[_kubernetes_values(flow)] or _EMPTY
        transport = message.transport
        transport.protocol_number = flow.protocol_identifier
        transport.source_port = flow.source_transport_port
        transport.destination_port = flow.destination_transport_port
        if flow.tcp_state:
            transport.TCP.state_name = flow.tcp_state
        stats = message.stats
        stats.packet_total_count = flow.packet_total_count
        stats.packet_delta_count = flow.packet_delta_count
        stats.octet_total_count = flow.octet_total_count
        stats.octet_delta_count = flow.octet_delta_count
        stats = message.reverse_stats
        stats.packet_total_count = flow.reverse_packet_total_count
        stats.packet_delta_count = flow.reverse_packet_delta_count
        stats.octet_total_count = flow.reverse_octet_total_count
        stats.octet_delta_count = flow.reverse_octet_delta_count
        if flow.proxy_snat_ip:
            message.proxy_snat_ip = address_bytes(flow.proxy_snat_ip)
            message.proxy_snat_port = flow.proxy_snat_port
        if flow.app_protocol_name:
            requests = flow.http_vals.encode(errors="replace")
            message.app = pb.App(protocol_name=flow.app_protocol_name, http_vals=requests).SerializeToString()
        if flow.original_exporter_ip:
            message.ipfix.exporter_ip = flow.original_exporter_ip
            message.ipfix.observation_domain_id = flow.original_observation_domain_id
            message.flow_direction = flow.flow_direction  # type: ignore[assignment]
        if flow.flow_end_seconds_from_source_node or flow.flow_end_seconds_from_destination_node:
            _fill_aggregation(message.aggregation, flow)
    return batch.SerializeToString()


def _fill_aggregation(message: pb.Aggregation, flow: Flow) -> None:
    message.throughput, message.reverse_throughput = flow.throughput, flow.reverse_throughput
    for side in ("from_source", "from_destination"):
        getattr(message, f"end_ts_{side}").seconds = getattr(flow, f"flow_end_seconds_{side}_node")
        for way in ("", "reverse_"):
            setattr(message, f"{way}throughput_{side}", getattr(flow, f"{way}throughput_{side}_node"))
            stats = getattr(message, f"{way}stats_{side}")
            for count in _COUNTS:
                setattr(stats, count, getattr(flow, f"{way}{count}_{side}_node"))


def _run(first: str, last: str) -> slice:
    """Return the slice for a run of adjacent record fields. Records are built by position, for speed."""
    return slice(Flow.__struct_fields__.index(first), Flow.__struct_fields__.index(last) + 1)


_NAMES = Flow.__struct_fields__[_run("source_pod_namespace", "egress_node_name")]
_names = attrgetter(*_NAMES)
_uids = attrgetter(*Flow.__struct_fields__[_run("source_pod_uid", "egress_node_uid")])
_ADDRESSES_AT = [_NAMES.index(name) for name in _NAMES if name.endswith("_ip")]
_TEXTS_AT = [_NAMES.index(name) for name in _NAMES if name.endswith(("_name", "_namespace"))]
_numbers = itemgetter(*(_NAMES.index(name) for name in _NAMES if name.endswith(("_type", "_action"))))
_LATER = _run("source_pod_labels", "reverse_octet_delta_count_from_destination_node")
_ADDED_LATER = tuple(zip(msgspec.structs.astuple(Flow())[_LATER]))
_NO_TEXT = ("",)


def _kubernetes(data: bytes) -> tuple[Any, ...]:
    """Decode the flow type, names and UIDs of a Kubernetes message. The aggregator adds the labels."""
    if len(data) > MAX_TEXT:
        raise ValueError(f"its names have more than {MAX_TEXT} bytes")
    message = pb.Kubernetes.FromString(data)
    names, kind = list(_names(message)), message.flow_type
    for at in _TEXTS_AT:
        names[at] = sys.intern(names[at])
    for at in _ADDRESSES_AT:
        names[at] = ADDRESSES[names[at]]
    if reduce(or_, _numbers(names), kind) >> 8 or message.destination_service_port >> 16:
        raise ValueError("a type, an action or the Service's port is out of range")
    resolved = message.destination_domain_name
    return kind, *names, *map(sys.intern, _uids(message)), resolved if is_domain_name(resolved) else ""


def _addresses(data: bytes) -> tuple[str, str]:
    message = pb.IP.FromString(data)
    if not message.destination:
        raise ValueError("it has no addresses")
    return ADDRESSES[message.source], ADDRESSES[message.destination]


def _times(seconds: Sequence[int]) -> Sequence[int]:
    """Replace times before 1970, such as Go's zero time, with 0."""
    return [0 if each >> 32 else each for each in seconds] if max(seconds) >> 32 else seconds


_KUBERNETES_VALUES = Memo(_kubernetes, 16 << 20)
_ADDRESS_PAIRS = Memo(_addresses)
_STATES = Memo[str, str](lambda state: state[:32], 1 << 16)


PIECE = 64 << 10  # bytes that are decoded in a few milliseconds
PIECE_FIELDS = 256  # however short they are

# What a request of one record begins with, by its length. Upstream's agents send no others.
_ONE_RECORD = Memo[int, bytes](lambda length: b"\x0a" + varint(max(0, length - 3)), 1 << 16)
_FIXED = {1: 8, 5: 4}  # bytes of a value, by wire type


def regrouped(requests: Sequence[bytes]) -> Iterator[bytes]:
    """Yield the same records, splitting long ExportRequests and joining single-record ones for speed."""
    lengths = list(map(len, requests))
    usual = min(lengths, default=0) > 130 and max(lengths) < 1 << 14
    if usual and all(map(bytes.startswith, requests, map(_ONE_RECORD.__getitem__, lengths))):
        yield b"".join(requests)
    else:
        for request in requests:
            yield from pieces(request)


def pieces(data: bytes, size: int = PIECE) -> Iterator[bytes]:
    """Split an ExportRequest at field boundaries. Malformed data is left for ``decode`` to reject."""
    start = at = fields = 0
    with suppress(EnvelopeError):
        while at < len(data):
            if at + 2 < len(data) and data[at] == 0x0A and data[at + 1] > 0x7F >= data[at + 2]:  # a record
                at += 3 + (data[at + 1] & 0x7F | data[at + 2] << 7)
            else:
                at = _behind_field(data, at)
            fields += 1
            if (start + size <= at or fields == PIECE_FIELDS) and at < len(data):
                yield data[start:at]
                start, fields = at, 0
    yield data[start:]


def _behind_field(data: bytes, at: int) -> int:
    tag, at = read_varint(data, at)
    if tag & 7 not in (0, 2):
        return at + _FIXED.get(tag & 7, 0)
    value, at = read_varint(data, at)
    return at + value if tag & 7 else at


def decode(data: bytes, exporter: str = "", refuse: Callable[[str], None] | None = None) -> list[Flow]:
    """Return the records of an ExportRequest. ``refuse`` receives the reason for each skipped record; without
    it, MalformedError is raised.
    """
    return [flow for batch in batches(data, exporter, refuse or _raise) for flow in batch.flows()]


def batches(data: bytes, exporter: str, refuse: Callable[[str], None]) -> list[Batch]:
    """Decode an ExportRequest into one column-oriented batch, or none if it has no valid record.

    ``refuse`` works as in ``decode``.
    """
    try:
        table = columns.read(data)
    except DecodeError:
        table = columns.read(b"".join(_readable(data, refuse)))
    with suppress(DecodeError, ValueError):
        return [_batch(table, exporter)] if table[0] else []
    sound = []
    for row in zip(*table, strict=True):
        try:
            _batch(list(zip(row)), exporter)
        except (DecodeError, ValueError) as error:
            refuse(str(error))
        else:
            sound.append(row)
    return [_batch(list(_transposed(sound)), exporter)] if sound else []


def _readable(data: bytes, refuse: Callable[[str], None]) -> Iterator[bytes]:
    for field in pieces(data, 1):
        try:
            columns.check(field)
        except DecodeError as error:
            refuse(str(error))
        else:
            yield field


def _raise(reason: str) -> None:
    raise MalformedError(f"a record cannot be read: {reason}") from None


def _layer7(data: bytes) -> tuple[str, str]:
    if not data:
        return "", ""
    app = pb.App.FromString(data)
    if len(app.http_vals) > MAX_TEXT:
        raise ValueError(f"its HTTP requests have more than {MAX_TEXT} bytes")
    return _STATES[app.protocol_name], app.http_vals.decode(errors="replace")


def _batch(table: Sequence[Sequence[Any]], exporter: str) -> Batch:
    """Build a batch from non-empty columns in the order of ``columns.FIELDS``."""
    start, end, reason, ip, k8s, app, snat, snat_port, domain, source, port, protocol, state, *counts = table
    addresses = _transposed(map(_ADDRESS_PAIRS.__getitem__, ip))
    kind, *described, resolved = _transposed(map(_KUBERNETES_VALUES.__getitem__, k8s))
    masked: tuple[Sequence[str], Sequence[int]] = _NO_TEXT, (0,)
    if any(snat):
        ports = [number if address else 0 for address, number in zip(snat, snat_port, strict=True)]
        masked = list(map(ADDRESSES.__getitem__, snat)), ports
    if max(map(max, (source, port, snat_port))) >> 16 or max(map(max, (protocol, reason))) >> 8:
        raise ValueError("a port, its protocol or its end reason is out of range")
    layer7 = _transposed(map(_layer7, app)) if any(app) else (_NO_TEXT, _NO_TEXT)
    values = (
        _times(start), _times(end), reason, kind,
        *addresses, source, port, protocol, list(map(_STATES.__getitem__, state)), *counts,
        *described[: len(_NAMES)], *masked, *layer7, *_ADDED_LATER, *described[len(_NAMES) :],
        domain, (exporter,), (Flow().flow_direction,), resolved, _NO_TEXT,
    )  # fmt: skip
    return Batch.of_columns(len(start), values)


def _transposed(rows: Iterable[tuple[Any, ...]]) -> Iterator[tuple[Any, ...]]:
    return zip(*rows, strict=True)
