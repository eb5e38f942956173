"""Manage the flow store's DuckDB file: open it on demand, enforce its limits, and rename it if damaged.

Every record has an increasing sequence number and the second in which it was received. Retention uses that
time, so a Node with a wrong clock neither hides its flows nor keeps them forever. All calls block.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import duckdb

from aggregator.sinks import columnar
from aggregator.sinks.batching import Refused, Unavailable
from aggregator.store import schema
from aggregator.store.sql import SQLQuery
from apis.flow.query import FlowSum
from runtime import log

logger = log.get(__name__)

FORMAT = schema.FORMAT
SMALLEST = 64 << 20  # bytes; must leave room in addition to HEADROOM
HEADROOM = (
    40 << 20
)  # for the write-ahead log with one batch, and for what a checkpoint writes before it frees
LOG_BYTES = 16 << 20  # of the write-ahead log, before a checkpoint
LARGE_BATCH = 1 << 20  # bytes; after such a batch, DuckDB keeps freed memory for the next one
ANSWER_BYTES = 16 << 20  # of the texts in an answer that have no bound of their own
# DuckDB has one exception for a damaged file, a locked one and a full disk.
_DAMAGE = re.compile(
    r"corrupt|checksum|not a valid DuckDB|could not read enough|version number|replaying WAL|serializ", re.I
)
_NO_MEMORY = re.compile(r"checkpoint.*(offload|allocate|pin block|out of memory)", re.I)


@dataclass(slots=True)
class Answer:
    rows: list[tuple[int, FlowSum]]  # with their sequence numbers
    more: bool
    newest: int  # the store's last number at that moment


class Database:
    """The store's DuckDB file. All methods but ``interrupt`` are for one thread, and raise Unavailable."""

    def __init__(self, path: Path, max_bytes: int, retention: float) -> None:
        self.path = path
        self.newest = 0
        self._log = Path(f"{path}.wal")
        self._max_bytes = max(max_bytes, SMALLEST)
        self._retention = retention
        self._trimmed = float("-inf")
        # A checkpoint merges the small groups of rows that earlier ones left, which saves 250 kB for each.
        # Many long HTTP requests do not fit into memory for that.
        self._merges = True
        self._connection: duckdb.DuckDBPyConnection | None = None

    def append(self, chunks: Sequence[bytes], now: float) -> None:
        self.trim(now)
        with self._open() as database, columnar.selection(chunks) as records:
            _keep_freed_memory(database, keep=sum(map(len, chunks)) >= LARGE_BATCH)
            # Derive it from the clock, so that watchers miss nothing if the file was lost.
            base = max(self.newest, int(now * 1e6))
            added = f"{base} + row_number() OVER () AS sequence, {int(now)} AS received"
            try:
                count = _one(database, f"INSERT INTO flows BY NAME SELECT {added}, * FROM ({records})")
            except duckdb.InvalidInputException as error:
                raise Refused(f"the flow store cannot read a batch: {_brief(error)}") from error
            self.newest = base + count

    def trim(self, now: float) -> None:
        """If a trim is due, delete expired records, and then the oldest ones while space is short."""
        merged = self._merges
        try:
            self._trim(now)
        except Unavailable:
            if merged == self._merges:
                raise
            self._trim(now)

    def _trim(self, now: float) -> None:
        with self._open() as database:
            if abs(now - self._trimmed) < min(60, self._retention) and _size(self._log) < LOG_BYTES:
                return
            _keep_freed_memory(database, keep=False)
            database.execute(f"DELETE FROM flows WHERE received < {int(now - self._retention)}")
            while True:
                database.execute("CHECKPOINT")
                used = _one(database, "SELECT used_blocks * block_size FROM pragma_database_size()")
                disk = _size(self.path) + shutil.disk_usage(self.path.parent).free
                room = max(SMALLEST, min(self._max_bytes, disk)) - HEADROOM
                count = _one(database, "SELECT count(*) FROM flows") if used > room else 0
                if not count:
                    break
                surplus = int(count * (1 - 0.9 * room / used))
                # Rows are read in the order in which they were added.
                last = _one(database, f"SELECT sequence FROM flows LIMIT 1 OFFSET {surplus}")
                database.execute(f"DELETE FROM flows WHERE sequence <= {last}")
            self._trimmed = now

    def ask(self, question: SQLQuery) -> Answer:
        rows: list[tuple[int, FlowSum]] = []
        size = 0
        with self._open() as database:
            question.execute(database)
            while (row := database.fetchone()) and len(rows) < question.limit and size < ANSWER_BYTES:
                flow = FlowSum(*row[1:-1], outcome=row[-1])
                size += len(flow.http_vals) + len(flow.source_pod_labels) + len(flow.destination_pod_labels)
                rows.append((row[0], flow))
        return Answer(rows, row is not None, self.newest)

    def interrupt(self) -> None:
        if connection := self._connection:
            with suppress(duckdb.Error):
                connection.interrupt()

    def close(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            with suppress(duckdb.Error):
                connection.close()

    @contextmanager
    def _open(self) -> Iterator[duckdb.DuckDBPyConnection]:
        try:
            yield self._connection or self._connect()
        except (duckdb.InterruptException, duckdb.OutOfMemoryException) as error:
            raise Unavailable(
                "that takes the flow store too much time or memory: ask for less (--since, --namespace)"
            ) from error
        except (duckdb.Error, OSError, UnicodeDecodeError, schema.UnknownFormat) as error:
            self.close()  # after a failed write DuckDB answers nothing until it is opened again
            said = _brief(error).replace(str(self.path), self.path.name)
            if _NO_MEMORY.search(said) and isinstance(error, duckdb.FatalException):
                self._merges = False
            # Skip errors that can quote a query, so that a user's text cannot make the store discard its
            # file.
            of_file = not isinstance(error, duckdb.DataError | duckdb.ProgrammingError)
            if isinstance(error, schema.UnknownFormat | UnicodeDecodeError) or (
                of_file and _DAMAGE.search(said)
            ):
                self._put_aside(said)
            raise Unavailable(f"the flow store {self.path} cannot be used: {said}") from error

    def _connect(self) -> duckdb.DuckDBPyConnection:
        self.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        database = self._connection = columnar.connect(str(self.path))
        self.path.chmod(0o600)
        # Only ``trim`` runs checkpoints: if one failed inside an INSERT, the outcome would be unknown.
        database.execute("SET checkpoint_threshold = '1TB'; SET max_temp_directory_size = '0B'")
        if not self._merges:
            database.execute("SET max_vacuum_tasks = 0")
        schema.prepare(database)
        self.newest = max(self.newest, _one(database, "SELECT max(sequence) FROM flows") or 0)
        return database

    def _put_aside(self, reason: str) -> None:
        aside = f"{self.path}.unreadable"  # one name, so that they do not pile up
        logger.error("Recreating the flow store; the old file was moved to %s: %s", aside, reason)
        with suppress(OSError):
            self.path.replace(aside)
            Path(f"{aside}.wal").unlink(missing_ok=True)
            self._log.replace(f"{aside}.wal")


def _keep_freed_memory(database: duckdb.DuckDBPyConnection, *, keep: bool) -> None:
    """Choose whether DuckDB keeps freed memory for reuse, or returns it to the kernel at once.

    Keeping it makes large batches faster, but holds a varying amount that a quiet store does not need.
    """
    setting = "allocator_bulk_deallocation_flush_threshold"
    database.execute(f"RESET {setting}" if keep else f"SET {setting} = '0B'")


def _one(database: duckdb.DuckDBPyConnection, sql: str) -> Any:
    return database.execute(sql).fetchall()[0][0]


def _size(path: Path) -> int:
    return path.stat().st_size if path.exists() else 0


def _brief(error: Exception) -> str:
    return " ".join(str(error).split())[:500]
