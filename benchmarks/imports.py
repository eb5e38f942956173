"""What each program costs before it does anything: ``python -m benchmarks.imports``.

Processor time and memory of a fresh interpreter that has imported the program; medians, with bytecode.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import sys

from benchmarks import common

ROWS = {
    "antrea-controller": "controller.main",
    "antrea-agent": "agent.main",
    "antctl": "antctl.main",
}
COLUMNS = ("import of", "CPU s", "RSS MB")
SCRIPT = "import {}, time; print(time.process_time(), open('/proc/self/statm').read().split()[1])"


def _once(module: str) -> tuple[float, float]:
    environment = {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}
    command = [sys.executable, "-c", SCRIPT.format(module)]
    seconds, pages = subprocess.check_output(command, env=environment).split()
    return float(seconds), int(pages) * os.sysconf("SC_PAGE_SIZE") / 2**20


def measure(module: str, repeat: int) -> common.Row:
    _once(module)  # leaves the bytecode
    seconds, megabytes = zip(*(_once(module) for _ in range(repeat)), strict=True)
    return {"CPU s": statistics.median(seconds), "RSS MB": statistics.median(megabytes)}


def main() -> None:
    parser = common.parser("What the import of each program costs.", list(ROWS))
    parser.add_argument("--repeat", type=int, default=5, help="processes per row (default 5)")
    arguments = parser.parse_args()
    title = f"Imports; {common.conditions()}"
    common.run(title, COLUMNS, list(ROWS), lambda row, _: measure(ROWS[row], arguments.repeat), arguments)


if __name__ == "__main__":
    main()
