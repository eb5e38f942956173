"""Load flow records into DuckDB, for the embedded store and for Parquet files."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import duckdb

from apis.flow.query import KEPT
from runtime import syscalls

MEMORY = "384MiB"
COLUMNS = {field.encode_name: "VARCHAR" if field.type is str else "UBIGINT" for field in KEPT}
DEFAULTS = {field.encode_name: repr(field.default) for field in KEPT}


def connect(path: str = ":memory:") -> duckdb.DuckDBPyConnection:
    """Open DuckDB with limited memory and threads, and without extension downloads."""
    database = duckdb.connect(
        path,
        config={
            "memory_limit": MEMORY,
            "threads": 2,
            "autoinstall_known_extensions": False,
            "autoload_known_extensions": False,
        },
    )
    database.execute("SET enable_progress_bar = false")
    return database


@contextmanager
def memory_file() -> Iterator[str]:
    """Yield the path of an empty, temporary in-memory file."""
    descriptor = syscalls.memfd_create("flows")
    try:
        yield f"/proc/self/fd/{descriptor}"
    finally:
        os.close(descriptor)


@contextmanager
def selection(chunks: Sequence[bytes]) -> Iterator[str]:
    """Yield a DuckDB SELECT that reads these JSON lines as flow records. Out-of-range numbers become 0."""
    values = ", ".join(f"coalesce({name}, {default}) AS {name}" for name, default in DEFAULTS.items())
    with memory_file() as path:
        with open(path, "wb") as file:
            file.writelines(chunks)
        yield f"SELECT {values} FROM read_ndjson('{path}', columns={COLUMNS}, ignore_errors=true)"
