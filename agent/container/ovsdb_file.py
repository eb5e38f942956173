"""Read, change and convert OVS's database file while no ovsdb-server uses it. Values are those of RFC 7047.

All functions block, and raise ConfigurationError.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from runtime import log
from runtime.errors import ConfigurationError

logger = log.get("agent.container.ovs")

TIMEOUT = 30.0  # seconds for one command

Row = dict[str, Any]
Operation = dict[str, Any]


def run_tool(*arguments: str) -> str:
    """Run an OVS tool and return its output."""
    try:
        done = subprocess.run(arguments, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ConfigurationError(f"{arguments[0]} cannot be run: {error}") from error
    if done.returncode != 0:
        raise ConfigurationError(f"`{shlex.join(arguments)[:300]}` failed: {done.stderr.strip()}")
    return done.stdout.strip()


def select(path: Path, table: str) -> list[Row]:
    """Return all rows of a table."""
    rows: list[Row] = _execute("query", path, [{"op": "select", "table": table, "where": []}])[0]["rows"]
    return rows


def transact(path: Path, operations: Sequence[Operation]) -> None:
    """Apply the operations, in several transactions if there are many. Fails while ovsdb-server runs."""
    for start in range(0, len(operations) or 1, 100):  # the length of an argument is limited
        _execute("transact", path, operations[start : start + 100])


def update(table: str, row: Row, **columns: Any) -> Operation:
    return {"op": "update", "table": table, "where": [["_uuid", "==", row["_uuid"]]], "row": columns}


def elements(value: Any) -> list[Any]:
    """Return the elements of a set, or the pairs of a map. A set of one element is written as the element."""
    return list(value[1]) if isinstance(value, list) and value[0] in ("set", "map") else [value]


def _execute(command: str, path: Path, operations: Sequence[Operation]) -> Any:
    request = json.dumps(["Open_vSwitch", *operations])
    results = json.loads(run_tool("ovsdb-tool", command, str(path), request))
    if errors := [result for result in results if result and "error" in result]:
        raise ConfigurationError(f"a transaction on {path} failed: {errors[0]}")
    return results


def convert(path: Path, schema: str) -> None:
    """Convert the database to an older or newer schema, and keep all rows of the tables that it has.

    ovsdb-tool drops unknown tables and columns, but fails on a value that the schema does not allow, even in
    a transaction that has since been undone.
    """
    try:
        run_tool("ovsdb-tool", "convert", str(path), schema)
    except ConfigurationError:
        copy = path.with_name(f"{path.name}.converting")
        try:
            shutil.copy(path, copy)
            transact(copy, list(_adaptations(copy, json.loads(Path(schema).read_bytes())["tables"])))
            run_tool("ovsdb-tool", "compact", str(copy))
            run_tool("ovsdb-tool", "convert", str(copy), schema)
            os.replace(copy, path)
        finally:
            for each in list(path.parent.glob(f"*{copy.name}*")):  # with its lock files
                each.unlink()


def _adaptations(path: Path, tables: dict[str, Any]) -> Iterator[Operation]:
    """Yield the updates that remove the values that the columns of ``tables`` do not allow."""
    for table, definition in tables.items():
        try:
            rows = select(path, table)
        except ConfigurationError:  # the database has no such table
            continue
        for row in rows:
            for column in row.keys() & definition["columns"].keys():
                present = elements(row[column])
                if (allowed := _allowed(present, definition["columns"][column]["type"])) != present:
                    logger.warning("This OVS does not support %s in %s.%s", row[column], table, column)
                    kind = "map" if isinstance(row[column], list) and row[column][0] == "map" else "set"
                    yield update(table, row, **{column: [kind, allowed]})


def _allowed(values: list[Any], kind: Any) -> list[Any]:
    """Return as many of a column's values as its type allows. A required value falls back to the lowest."""
    if isinstance(kind, str):
        return values
    key, most = kind["key"], kind.get("max", 1)
    if "value" in kind:
        values = [pair for pair in values if _fits(pair[0], key) and _fits(pair[1], kind["value"])]
    else:
        values = [value for value in values if _fits(value, key)]
        if not values and kind.get("min", 1):
            values = elements(key["enum"])[:1] if "enum" in key else [key.get("minInteger", 0)]
    return values if most == "unlimited" else values[:most]


def _fits(value: Any, base: Any) -> bool:
    if isinstance(base, str):
        return True
    if "enum" in base:
        return value in elements(base["enum"])
    if base["type"] == "integer":
        return bool(base.get("minInteger", value) <= value <= base.get("maxInteger", value))
    return True
