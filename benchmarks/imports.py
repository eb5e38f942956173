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
# A child's peak RSS starts at its parent's, so the parent must be smaller than any command.
_LAUNCHER = """
import os, sys
_, status, usage = os.wait4(os.posix_spawn(sys.argv[1], sys.argv[1:], os.environ), 0)
print(status, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)
"""


def _once(name: str) -> tuple[float, float]:
    environment = {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}
    command = [sys.executable, "-S", "-c", _LAUNCHER, str(Path(sys.executable).with_name(name)), "--help"]
    status, seconds, megabytes = map(float, subprocess.check_output(command, env=environment).split()[-3:])
    if status:
        sys.exit(f"{name} --help has failed")
    return seconds, megabytes


def measure(name: str, repeat: int) -> common.Row:
    _once(name)  # fill the bytecode cache
    seconds, megabytes = zip(*(_once(name) for _ in range(repeat)), strict=True)
    return {"CPU s": statistics.median(seconds), "peak RSS MB": statistics.median(megabytes)}


def main() -> None:
    parser = common.parser("What the import of each program costs.", ROWS)
    parser.add_argument("--repeat", type=common.count, default=5, help="processes per row (default 5)")
    arguments = parser.parse_args()
    title = f"Imports; {common.conditions()}"
    common.run(title, COLUMNS, ROWS, lambda row, _: measure(row, arguments.repeat), arguments)


if __name__ == "__main__":
    main()
