"""Translate an nft script for one table into a script for that table and its protected copy.

Of two chains with the same priority the newer runs first. The copy is written first, so packets pass through
the original and then the copy, and the original's counters stay correct. A rule must be safe to run twice,
with two exceptions that are handled here:

- The copy omits rules that log.
- A rule that duplicates a packet also marks it. The copy duplicates only unmarked packets, and then removes
  the mark.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator

from agent.host.nft import COPY_SUFFIX
from agent.net.wellknown import FLOWTABLE

DUPLICATED_MARK = 0x40000000
_STRING = re.compile(r'"[^"]*"')


def with_copy(table: str, commands: str) -> str:
    """Return the script that changes both tables. Each command and rule must have its own line."""
    if table == FLOWTABLE:  # packets take the normal path without it
        return commands
    lines = commands.split("\n")
    mark = f" meta mark set meta mark or {DUPLICATED_MARK:#x}"
    original = (line + mark if _duplicates(line) else line for line in lines)
    return "\n".join(itertools.chain(_copy(table, lines), original))


def _copy(table: str, lines: list[str]) -> Iterator[str]:
    copy = table + COPY_SUFFIX
    declaration = f"table {copy} {{ flags owner;"
    reference = re.compile(rf"^((?:add|delete|flush) \w+) {re.escape(table)}(?!\S)")
    yield f"{declaration} }}"
    for duplicating, group in itertools.groupby(lines, _duplicates):
        if duplicating:
            yield from (f"meta mark and {DUPLICATED_MARK:#x} == 0 {line}" for line in group)
            yield f"meta mark set meta mark and {~DUPLICATED_MARK & 0xFFFFFFFF:#x}"
            continue
        for line in group:
            if line == f"table {table} {{":
                yield declaration
            elif line != f"table {table}" and not _has_statement(line, "log prefix"):
                yield reference.sub(rf"\1 {copy}", line)


def _duplicates(line: str) -> bool:
    return _has_statement(line, "dup to")


def _has_statement(line: str, statement: str) -> bool:
    return statement in line and f" {statement} " in " " + _STRING.sub("", line)
