"""Decode the records of an ExportRequest into one list for each field.

Reading a protobuf field takes three times as long as indexing a list, and a record has 21 fields.
"""

from __future__ import annotations

from contextlib import suppress
from operator import attrgetter
from typing import Any

from google.protobuf.message import DecodeError

from apis.flow import columns_pb2 as pb

FIELDS = (
    "start_ts.seconds", "end_ts.seconds", "end_reason", "ip", "k8s", "app",
    "proxy_snat_ip", "proxy_snat_port",
    "ipfix.observation_domain_id", "transport.source_port", "transport.destination_port",
    "transport.protocol_number", "transport.tcp.state_name",
    *(
        f"{way}stats.{count}_count"
        for way in ("", "reverse_")
        for count in ("packet_total", "octet_total", "packet_delta", "octet_delta")
    ),
)  # fmt: skip
_SHORT = 1 << 17  # bytes
_lists = attrgetter(*FIELDS)


def _zeros() -> bytes:
    row = pb.Row()
    for field in FIELDS:
        path, _, name = field.rpartition(".")
        setattr(attrgetter(path)(row) if path else row, name, attrgetter(field)(row))
    return row.SerializeToString()


_ZEROS = _zeros()  # senders leave these out; of a field that comes twice the last counts


def read(request: bytes) -> list[list[Any]]:
    """Return the columns in the order of FIELDS, all of equal length. Raises DecodeError."""
    records = pb.Encoded.FromString(request).flows[:]
    rows = pb.Rows.FromString(pb.Encoded(flows=[_ZEROS + record for record in records]).SerializeToString())
    # Bytes in the place of a number are an unknown field, which would be read as many numbers. To look for
    # those takes a quarter of the time, so a short request is tried without.
    with suppress(DecodeError):
        if len(request) <= _SHORT and set(map(len, table := _table(rows))) == {len(records)}:
            return table
    rows.DiscardUnknownFields()
    return _table(rows)


def _table(rows: pb.Rows) -> list[list[Any]]:
    return [column[:] for column in _lists(pb.Table.FromString(rows.SerializeToString()).flows)]


def check(request: bytes) -> None:
    """Validate an ExportRequest without building its columns. Raises DecodeError where ``read`` would."""
    pb.Rows.FromString(request)
