"""Write records to ClickHouse's ``flows`` table, using whichever columns it has."""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path

import msgspec

from aggregator import config
from aggregator.sinks.batching import BatchingSink, Unavailable
from aggregator.sinks.clickhouse_protocols import Native, connection_to
from aggregator.sinks.columns import CLICKHOUSE, FIELDS, PLACES
from apis.flow.batch import Batch
from apis.flow.record import Flow
from runtime import log

logger = log.get(__name__)

RECHECK = 60.0  # seconds after which a column that was added is noticed
_UNUSED = {*range(len(Flow.__struct_fields__))} - {*PLACES.values()}


class ClickHouseSink(BatchingSink):
    """The ClickHouse sink. Its constructor raises ConfigurationError for invalid settings."""

    queue_bytes = 256 << 20
    batch_records = 20_000  # however well they pack: the driver wants them all as objects

    def __init__(self, settings: config.ClickHouse, certificate_dir: str) -> None:
        super().__init__("clickHouse", config.seconds(settings.commit_interval))
        self._connection = connection_to(settings, Path(certificate_dir, "clickhouse", "ca.crt"))
        self._table = f"{settings.database}.flows"
        self._debug = settings.debug
        self._columns: dict[str, str] = {}
        self._missing: list[str] = []
        self._checked = float("-inf")

    def pack(self, flows: Sequence[Flow]) -> bytes:
        if isinstance(self._connection, Native):
            return msgspec.msgpack.encode(Batch.of(flows, _UNUSED))
        return super().pack(flows)

    def tend(self) -> None:
        if not self.problem and time.monotonic() - self._checked < RECHECK:
            return
        self._columns = {
            name: kind
            for name, kind, default, *_ in self._connection.rows("DESCRIBE TABLE flows")
            if name in FIELDS and default not in ("MATERIALIZED", "ALIAS")
        }
        if not self._columns:
            raise Unavailable(
                f"the table {self._table} has no column of a flow record: see docs/tasks/flows.md"
            )
        self._checked = time.monotonic()
        missing = [name for name in CLICKHOUSE if name not in self._columns]
        if missing and missing != self._missing:
            logger.warning(
                "ClickHouse's table %s lacks the columns %s: they are left out until ALTER TABLE adds them",
                self._table,
                ", ".join(missing),
            )
        self._missing = missing

    def write(self, chunks: Sequence[bytes]) -> None:
        self.tend()
        began = time.monotonic()
        count = self._connection.insert(self._columns, chunks)
        if self._debug:
            took = time.monotonic() - began
            logger.info("Inserted %d records into %s in %.3f s", count, self._table, took)

    def close(self) -> None:
        self._connection.close()
