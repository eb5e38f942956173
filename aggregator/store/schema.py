"""Create the flow store's tables, or migrate them from an older format version."""

from __future__ import annotations

import duckdb

from aggregator.sinks import columnar

FORMAT = 1  # a new column needs no new format
MIGRATIONS: dict[int, str] = {}  # for each older format, the SQL that converts it to the next


class UnknownFormat(Exception):
    """The file is not a flow store, or a newer aggregator wrote it."""


def prepare(database: duckdb.DuckDBPyConnection) -> None:
    """Bring the file to the current format in one transaction. After an error, close the connection."""
    database.begin()
    tables = {name for (name,) in database.execute("SHOW TABLES").fetchall()}
    if not tables:
        columns = ", ".join(f"{name} {kind}" for name, kind in columnar.COLUMNS.items())
        database.execute(f"CREATE TABLE format AS SELECT {FORMAT} AS version")
        database.execute(f"CREATE TABLE flows (sequence BIGINT, received BIGINT, {columns})")
    elif not {"format", "flows"} <= tables:
        raise UnknownFormat("it is a database of something else")
    [(version,)] = database.execute("SELECT max(version) FROM format").fetchall()
    if version != FORMAT and version not in MIGRATIONS:
        raise UnknownFormat(f"it has format {version}, and this aggregator reads formats up to {FORMAT}")
    for older in range(version, FORMAT):
        database.execute(MIGRATIONS[older])
        database.execute(f"UPDATE format SET version = {older + 1}")
    database.commit()
    present = {row[0] for row in database.execute("DESCRIBE flows").fetchall()}
    for name, kind in columnar.COLUMNS.items():
        if name not in present:
            database.execute(f"ALTER TABLE flows ADD {name} {kind} DEFAULT {columnar.DEFAULTS[name]}")
