"""Measure each program's import cost: ``python -m benchmarks.imports``.

Reports median CPU time and memory of ``COMMAND --help``, which is nearly all imports, with cached bytecode.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import sys
from pathlib import Path

from benchmarks import common

ROWS = ("antrea-controller", "antrea-agent", "antctl")
COLUMNS = ("command", "CPU s", "peak RSS MB")


def _once(name: str) -> tuple[float, float]:
    environment = {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}
    command = [str(Path(sys.executable).with_name(name)), "--help"]
    with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        sys.exit(f"{name} --help has failed")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def measure(name: str, repeat: int) -> common.Row:
    _once(name)  # fill the bytecode cache
    seconds, megabytes = zip(*(_once(name) for _ in range(repeat)), strict=True)
    return {"CPU s": statistics.median(seconds), "peak RSS MB": statistics.median(megabytes)}


def main() -> None:
    parser = common.parser("What the import of each program costs.", ROWS)
    parser.add_argument("--repeat", type=int, default=5, help="processes per row (default 5)")
    arguments = parser.parse_args()
    title = f"Imports; {common.conditions()}"
    common.run(title, COLUMNS, ROWS, lambda row, _: measure(row, arguments.repeat), arguments)


if __name__ == "__main__":
    main()
