"""Shared command line, progress reporting and result table of the benchmarks.

A benchmark is a list of named rows and a function that measures one. Each accepts ``--json FILE`` (a list of
rows keyed by column name), ``--only ROW`` (repeatable; matches a substring) and ``--smoke`` (see `size`).
"""

from __future__ import annotations

import argparse
import asyncio
import json
import math
import os
import platform
import signal
import statistics
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from pathlib import Path
from types import FrameType, TracebackType
from typing import Any, Protocol, TypeVar

Row = dict[str, Any]
T = TypeVar("T")
TIMEOUT = 600.0  # seconds
COMPARING = "ANTREA_BENCHMARK_COMPARING"  # set by benchmarks.compare, whose revision may lack some rows
_SMOKE = "ANTREA_BENCHMARK_SMOKE"  # an environment variable, so that child processes use the same sizes


def is_smoke_run() -> bool:
    return _SMOKE in os.environ


def size(full: T, *, smoke: T) -> T:
    """Return a count or duration: ``smoke`` with ``--smoke``, otherwise ``full``.

    Call it after the arguments are parsed, not at import time.
    """
    return smoke if is_smoke_run() else full


async def pause(seconds: float) -> None:
    """Sleep for the sake of accurate results, which a smoke run does not need."""
    await asyncio.sleep(size(seconds, smoke=0.1))


class _EnableSmoke(argparse.Action):
    def __call__(self, *arguments: object, **options: object) -> None:
        os.environ[_SMOKE] = "1"


@asynccontextmanager
async def waiting_for(what: str, seconds: float = TIMEOUT) -> AsyncIterator[None]:
    """Like ``asyncio.timeout``, but the TimeoutError names the condition."""
    try:
        async with asyncio.timeout(seconds) as limit:
            yield
    except TimeoutError as error:
        if not limit.expired():
            raise
        raise TimeoutError(f"timed out after {seconds:.0f} s waiting for {what}") from error


class Progress:
    """Print progress to stderr, so that stdout contains only the table."""

    def __init__(self) -> None:
        self._started = time.monotonic()

    def __call__(self, message: str) -> None:
        print(f"[{time.monotonic() - self._started:6.1f} s] {message}", file=sys.stderr, flush=True)


def duration(argument: str) -> float:
    """Parse a command-line argument that is a length of time."""
    with suppress(ValueError):
        if 0 < float(argument) < math.inf:
            return float(argument)
    raise argparse.ArgumentTypeError(f"must be a number above 0 without a unit, such as 5, not {argument}")


def count(argument: str) -> int:
    """Parse a command-line argument that is a number of repetitions."""
    with suppress(ValueError):
        if int(argument) >= 1:
            return int(argument)
    raise argparse.ArgumentTypeError(f"must be a whole number of at least 1, not {argument}")


def directory(argument: str) -> Path:
    """Parse a command-line argument that is a directory, which need not exist yet."""
    path = Path(argument)
    for each in (path, *path.parents):
        if os.path.exists(each) and not each.is_dir():
            raise argparse.ArgumentTypeError(f"must be a new or existing directory, but {each} is a file")
    return path


def _output_file(argument: str) -> str:
    path = Path(argument)
    if path.is_dir() or not path.parent.is_dir():
        raise argparse.ArgumentTypeError(f"must be a file in an existing directory, not {argument}")
    return argument


def _interrupt(number: int, frame: FrameType | None) -> None:
    signal.signal(signal.SIGTERM, lambda *_: None)  # a second signal must not interrupt the cleanup
    handler = signal.getsignal(signal.SIGINT)  # asyncio has its own, and a background job has none
    (handler if callable(handler) else signal.default_int_handler)(signal.SIGINT, frame)


def _report_uncaught(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
    if isinstance(error, KeyboardInterrupt):
        print("Interrupted.", file=sys.stderr)
        sys.exit(128 + signal.SIGINT)
    sys.__excepthook__(kind, error, trace)


def parser(description: str, rows: Sequence[str]) -> argparse.ArgumentParser:
    """Return a benchmark's parser. Make Ctrl-C and SIGTERM exit with status 130 after the cleanup."""
    signal.signal(signal.SIGTERM, _interrupt)
    sys.excepthook = _report_uncaught
    module = sys.modules["__main__"].__spec__
    command = f"python -m {module.name.removesuffix('.__main__')}" if module else None
    made = argparse.ArgumentParser(command, description=description, epilog="Rows: " + "; ".join(rows))
    made.add_argument("--json", metavar="FILE", type=_output_file, help="write the rows to FILE as well")
    made.add_argument("--only", metavar="ROW", action="append", help="measure only rows that contain ROW")
    made.add_argument(
        "--smoke",
        action=_EnableSmoke,
        nargs=0,
        help="only check that the benchmark works: minimize the sizes that have no flag of their own",
    )
    return made


def chosen(rows: Sequence[str], only: Sequence[str] | None) -> list[str]:
    """Return the rows that ``--only`` selects. Exit if one of its values matches no row."""
    if not only:
        return list(rows)
    found = [row for row in rows if any(part.lower() in row.lower() for part in only)]
    unknown = [part for part in only if not any(part.lower() in row.lower() for row in rows)]
    if not found or (unknown and COMPARING not in os.environ):
        sys.exit(f"--only {', '.join(unknown)}: no such row; there are: {'; '.join(rows)}")
    return found


def run(
    title: str,
    columns: Sequence[str],
    rows: Sequence[str],
    measure: Callable[[str, Progress], Mapping[str, Any]],
    arguments: argparse.Namespace,
) -> list[Row]:
    """Measure the selected rows, print the table and write the JSON file."""
    progress = Progress()
    measured: list[Row] = []
    for row in chosen(rows, arguments.only):
        progress(row)
        measured.append({columns[0]: row, **measure(row, progress)})
    finish(title, columns, measured, arguments)
    return measured


def by_turns(sides: Iterable[T], rounds: int) -> Iterator[T]:
    """Yield each side once a round. The order reverses every round, so that a drift favors no side."""
    order = list(sides)
    for _ in range(rounds):
        yield from order
        order.reverse()


class Bench(Protocol):
    """A test bed that is set up once for all rows."""

    async def measure(self, row: str, repeat: int) -> Mapping[str, Any]: ...


async def measure_in_turn(
    running: Callable[[Progress], AbstractAsyncContextManager[Bench]],
    rows: Sequence[str],
    column: str,
    arguments: argparse.Namespace,
) -> list[Row]:
    """Measure each selected row ``--repeat`` times on one bench. Row names go in ``column``."""
    progress, selected = Progress(), chosen(rows, arguments.only)
    async with running(progress) as bench:
        measured: list[Row] = []
        for row in selected:
            progress(row)
            measured.append({column: row, **await bench.measure(row, arguments.repeat)})
        return measured


def finish(
    title: str, columns: Sequence[str], measured: Sequence[Row], arguments: argparse.Namespace
) -> None:
    """Print the table, write the JSON."""
    print_table(title, columns, measured)
    write_json(measured, arguments)


def write_json(measured: Sequence[Row], arguments: argparse.Namespace) -> None:
    """Write the rows to the file of ``--json``, if there is one. Exit if that fails."""
    if arguments.json:
        try:
            Path(arguments.json).write_text(json.dumps(measured, indent=2) + "\n")
        except OSError as error:
            sys.exit(f"--json {arguments.json}: {error.strerror}; name a writable file on a disk with space")


def text(value: Any) -> str:
    """Format a table cell, rounding numbers to their significant digits."""
    if value is None:
        return "–"
    if isinstance(value, float):
        return f"{value:.3g}" if abs(value) < 1 else f"{value:.2f}" if abs(value) < 100 else f"{value:,.0f}"
    return f"{value:,}" if isinstance(value, int) else str(value)


def value_range(values: Sequence[float]) -> str:
    """Format the lowest and the highest value as a table cell."""
    return f"{text(min(values))}–{text(max(values))}"


def medians(runs: Sequence[Mapping[str, float]]) -> Row:
    """Return each column's median."""
    return {column: statistics.median(run[column] for run in runs) for column in runs[0]}


def conditions() -> str:
    """Describe the CPU and load average for a table title, since load inflates all timings."""
    model = next(
        (
            line.partition(":")[2].strip()
            for line in Path("/proc/cpuinfo").read_text().splitlines()
            if line.startswith("model name")
        ),
        platform.machine(),
    )
    return f"{os.cpu_count()} cores ({model}), load average {os.getloadavg()[0]:.1f}"


def print_table(title: str, columns: Sequence[str], rows: Sequence[Mapping[str, Any]]) -> None:
    """Print a plain-text table without its empty columns. Only the first column is left-aligned."""
    columns = [column for column in columns if any(row.get(column) is not None for row in rows)]
    cells = [[text(row.get(column)) for column in columns] for row in rows]
    widths = [max(len(line[index]) for line in [list(columns), *cells]) for index in range(len(columns))]
    if is_smoke_run():
        print("Smoke run: the sizes are smaller than stated, so do not use these results.")
    print(title)
    for line in [list(columns), ["-" * width for width in widths], *cells]:
        padded = [
            cell.ljust(width) if index == 0 else cell.rjust(width)
            for index, (cell, width) in enumerate(zip(line, widths, strict=True))
        ]
        print("  ".join(padded).rstrip())
