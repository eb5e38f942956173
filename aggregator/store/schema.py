"""Create the flow store's tables, or migrate them from an older format version."""

from __future__ import annotations

import duckdb

from aggregator.sinks import columnar
from runtime import log

logger = log.get(__name__)

FORMAT = 1  # a new column needs no new format
MIGRATIONS: dict[int, str] = {}  # for each older format, the SQL that converts it to the next
_REQUIRED = {"sequence", "received"}  # columns that cannot be added later


class UnknownFormat(Exception):
    """The file is not a flow store, or a newer aggregator wrote it."""


def prepare(database: duckdb.DuckDBPyConnection) -> None:
    """Bring the file to the current format in one transaction. After an error, close the connection."""
    database.begin()
    tables = {name for (name,) in database.execute("SHOW TABLES").fetchall()}
    if not tables:
        columns = ", ".join(map(_definition, columnar.COLUMNS))
        database.execute(f"CREATE TABLE format AS SELECT {FORMAT} AS version")
        database.execute(f"CREATE TABLE flows (sequence BIGINT, received BIGINT, {columns})")
    if (version := _version(database)) is None:
        version = _restore_version(database)
    if version != FORMAT and version not in MIGRATIONS:
        raise UnknownFormat(f"it has format {version}, and this aggregator reads formats up to {FORMAT}")
    for older in range(version, FORMAT):
        database.execute(MIGRATIONS[older])
        database.execute(f"UPDATE format SET version = {older + 1}")
    present = _columns(database, "flows")
    if not present >= _REQUIRED:
        raise UnknownFormat("it has no table of flow records")
    database.commit()
    for name in columnar.COLUMNS:
        if name not in present:
            database.execute(f"ALTER TABLE flows ADD {_definition(name)}")


def _definition(column: str) -> str:
    """Define a column with a default, which fills it if an older aggregator writes after a rollback."""
    return f"{column} {columnar.COLUMNS[column]} DEFAULT {columnar.DEFAULTS[column]}"


def _columns(database: duckdb.DuckDBPyConnection, table: str) -> set[str]:
    query = f"SELECT column_name FROM information_schema.columns WHERE table_name = '{table}'"
    return {name for (name,) in database.execute(query).fetchall()}


def _version(database: duckdb.DuckDBPyConnection) -> int | None:
    if "version" not in _columns(database, "format"):
        return None
    version: int | None = database.execute("SELECT max(version) FROM format").fetchall()[0][0]
    return version


def _restore_version(database: duckdb.DuckDBPyConnection) -> int:
    """Infer a lost version from the columns, and store it. A new format must be recognized here."""
    if not _columns(database, "flows") >= _REQUIRED:
        raise UnknownFormat("it is a database of something else")
    logger.warning("The flow store has no format version; keeping its records, which have format 1")
    database.execute("CREATE OR REPLACE TABLE format AS SELECT 1 AS version")
    return 1
