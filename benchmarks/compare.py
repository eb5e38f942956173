"""Compare the checkout's speed and memory use with another revision's.

    python -m benchmarks.compare REV [--only ROW] [--rounds N] [--data DIR] [--json FILE]

Runs the quick benchmark rows at REV and in the checkout (including uncommitted changes), alternating which
goes first. Each side has a virtual environment with its own modules and commands; third-party packages come
from this interpreter. Slow rows run only if ``--only`` selects them.

- **ratio**: checkout / REV, median of the rounds. All values are times or sizes, so below 1 is better.
- **spread**: the lowest and highest ratio of any round.
- **verdict**: shown if all rounds (at least two) differ by more than 5% in the same direction.

The exit status is 1 if a benchmark failed to run on either side. The measurements do not affect it.
"""

from __future__ import annotations

import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from benchmarks import common
from tests.support.release import CHECKOUT, Installation

COLUMNS = ("row", "figure", "REV", "checkout", "ratio", "spread", "verdict")
UNITS = frozenset({"s", "seconds", "ms", "us", "MB"})  # a column with one of these words is compared
NOISE = 1.05
# These use only APIs that every revision has, so the checkout's version measures both sides.
FROM_CHECKOUT = (
    "common.py",
    "imports.py",
    "answers.py",
    "cluster.py",
    "upstream.py",
    "filling.py",
    "load.py",
    "computation.py",
    "shapes.py",
    "footprint.py",
    "policies.py",
)
# The test code that those import. Both sides also use the same kube-apiserver and load generator.
_SUPPORT_FROM_CHECKOUT = (
    "tests/kubernetes/binaries.py",
    "tests/kubernetes/clients.py",
    "tests/support/patience.py",
    "tests/support/waiting.py",
)

Figures = dict[tuple[str, str], float]  # by row and column


@dataclass(frozen=True)
class Benchmark:
    """A benchmark module and its ``--only`` rows. ``{data}`` in an option is a directory both sides share."""

    module: str
    quick: tuple[str, ...] = ()
    slow: tuple[str, ...] = ()
    options: str = ""
    rounds: int = 3

    def label(self, row: str) -> str:
        return f"{self.module}: {row}"


BENCHMARKS = (
    Benchmark("imports", ("antrea-controller", "antrea-agent", "antctl"), options="--repeat 1"),
    Benchmark(
        "computation",
        ("100 namespaces, 100k pods", "a policy per pod"),
        (
            "25k namespaces, 100k pods",
            "1 namespace",
            "cluster-scoped",
            "external entity",
            "50 tiers",
            "one pod changes",
            "steps, 25k",  # up to 0.2.0, the steps of the second shape need over 10 GB
            "connect",
        ),
        "--repeat 1 --data {data}",
    ),
    Benchmark(
        "cluster",
        ("start", "connect", "policy", "kubectl", "antctl"),
        options="--repeat 1 --scale 0.084 --nodes 200 --samples 100 --keep {data}",
        rounds=2,
    ),
    Benchmark("answers", slow=("policies", "statistics"), options="--scale 0.2 --keep {data}", rounds=2),
    Benchmark("apiserver", slow=("list", "one change", "small gets"), options="--scale 0.2", rounds=2),
    Benchmark(
        "flows",
        ("20,000 flows, narrow", "20,000 flows, wide", "15,000 flows of"),
        ("ordered rules", "memory", "agent restart", "CNI", "vswitchd killed"),
    ),
    Benchmark("realization", ("policy updated", "labels changed"), ("3,000 policies",), "--repeat 20", 2),
    Benchmark(
        "policies",
        ("1,000 rules", "5,000 CIDRs"),
        ("10,000 rules", "10,000 priorities", "50,000 priorities", "50,000 CIDRs", "50,000 pods"),
    ),
    Benchmark("footprint", slow=("synchronized", "idle", "labels change", "arrive", "restart"), rounds=2),
    Benchmark("layer7", slow=("HTTP",), rounds=2),
    Benchmark("packets", ("logged", "rejected", "DNS answer")),
    Benchmark("services", slow=("first installation", "restart", "one endpoint"), rounds=2),
    Benchmark("hostservices", slow=("first installation", "another NodePort", "flushed"), rounds=2),
    Benchmark("failover", slow=("node lost",), options="--repeat 3", rounds=2),
    Benchmark("replicas", slow=("killed", "hangs", "stopped"), options="--repeat 2", rounds=2),
)


class BenchmarkFailed(Exception):
    """A benchmark failed. The message names the side and includes the end of its stderr."""


class Side:
    """A source tree, installed into ``directory``."""

    def __init__(self, name: str, source: Path, directory: Path) -> None:
        self.name = name
        self._source = source
        self._result = directory / "rows.json"
        self._commands = Installation(directory, source).commands

    def _python(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        environment = {key: value for key, value in os.environ.items() if not key.startswith("PYTHON")}
        environment["PATH"] = f"{self._commands}{os.pathsep}{os.environ['PATH']}"
        command = [str(self._commands / "python"), *arguments]
        return subprocess.run(command, cwd=self._source, env=environment, capture_output=True, text=True)

    def compile(self) -> None:
        """Compile bytecode in advance, so that no round includes that time."""
        packages = {path.parent.name for path in self._source.glob("*/__init__.py")} - {"tests"}
        self._python("-m", "compileall", "-q", *packages)

    def measure(self, benchmark: Benchmark, rows: Sequence[str], data: Path) -> Figures:
        """Run the given rows and return their measurements. Raises BenchmarkFailed."""
        options = [word.format(data=data) for word in benchmark.options.split()]
        options += [f"--only={row}" for row in rows]
        done = self._python("-m", f"benchmarks.{benchmark.module}", f"--json={self._result}", *options)
        if done.returncode:
            raise BenchmarkFailed(f"benchmarks.{benchmark.module} of {self.name}:\n{done.stderr[-1500:]}")
        return figures(benchmark, json.loads(self._result.read_text()))


def figures(benchmark: Benchmark, rows: Sequence[common.Row]) -> Figures:
    """Extract the times and sizes from a benchmark's table, whose first column names the rows."""
    return {
        (benchmark.label(_name(row)), column): value
        for row in rows
        for column, value in row.items()
        if isinstance(value, int | float) and UNITS.intersection(column.split())
    }


def _name(row: common.Row) -> str:
    name = str(next(iter(row.values())))
    return f"{name}, {row['server']}" if "server" in row else name


def compared(before: Sequence[Figures], after: Sequence[Figures]) -> list[common.Row]:
    """Return a comparison row for each measurement that both sides have in every round."""
    table = []
    for key in after[0]:
        if not all(key in each for each in (*before, *after)):
            continue
        old, new = [each[key] for each in before], [each[key] for each in after]
        row = dict(zip(COLUMNS, (*key, statistics.median(old), statistics.median(new)), strict=False))
        if min(*old, *new) > 0:
            ratios = [now / then for then, now in zip(old, new, strict=True)]
            row["ratio"] = round(statistics.median(ratios), 2)
            row["spread"] = f"{min(ratios):.2f}–{max(ratios):.2f}"
            row["verdict"] = _verdict(ratios)
        table.append(row)
    return table


def _verdict(ratios: Sequence[float]) -> str:
    if len(ratios) < 2:
        return ""
    return "WORSE" if min(ratios) > NOISE else "better" if max(ratios) < 1 / NOISE else ""


def why_not() -> str | None:
    """Return the reason why no revision can be extracted, or None."""
    if shutil.which("git") is None:
        return "benchmarks.compare needs git to extract the revision: install git"
    if not (CHECKOUT / ".git").exists():
        return f"benchmarks.compare needs the git history, which {CHECKOUT} lacks: run it in a clone"
    return None


def export(revision: str, target: Path) -> Path:
    """Extract the revision's files into ``target``. Exit without git, or if the revision is unknown."""
    if reason := why_not():
        sys.exit(reason)
    command = ["git", "-C", str(CHECKOUT), "archive", "--end-of-options", revision]
    packed = subprocess.run(command, capture_output=True)
    if packed.returncode:
        sys.exit(f"{revision} is no revision of this checkout: name a commit, branch or tag of `git log`")
    target.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", str(target)], input=packed.stdout, check=True)
    for path in (*(f"benchmarks/{name}" for name in FROM_CHECKOUT), *_SUPPORT_FROM_CHECKOUT):
        (target / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(CHECKOUT / path, target / path)
    return target


def main() -> None:
    quick = [each.label(row) for each in BENCHMARKS for row in each.quick]
    slow = [each.label(row) for each in BENCHMARKS for row in each.slow]
    parser = common.parser("The checkout against a revision.", [*quick, *(f"{row} (slow)" for row in slow)])
    parser.add_argument("revision", metavar="REV", help="a commit, branch or tag")
    parser.add_argument("--rounds", type=int, metavar="N", help="runs of each side (default 3, or 2)")
    parser.add_argument(
        "--data", type=Path, metavar="DIR", help="keep the generated clusters there for reuse"
    )
    arguments = parser.parse_args()
    if arguments.rounds is not None and arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    wanted = common.chosen(quick + slow, arguments.only) if arguments.only else quick
    progress = common.Progress()
    table: list[common.Row] = []
    failures = []
    with tempfile.TemporaryDirectory(prefix="antrea-compare-") as temporary:
        scratch = Path(temporary)
        data = (arguments.data or scratch).resolve()
        old = Side(arguments.revision, export(arguments.revision, scratch / "source"), scratch / "old")
        new = Side("the checkout", CHECKOUT, scratch / "new")
        old.compile()
        new.compile()
        for benchmark in BENCHMARKS:
            rows = [row for row in benchmark.quick + benchmark.slow if benchmark.label(row) in wanted]
            if not rows:
                continue
            found: dict[Side, list[Figures]] = {old: [], new: []}
            try:
                if "{data}" in benchmark.options and not (data / benchmark.module).exists():
                    progress(f"{benchmark.module}: generating the data, which would slow the first side")
                    old.measure(benchmark, rows[:1], data / benchmark.module)
                for number in range(arguments.rounds or benchmark.rounds):
                    for side in (old, new) if number % 2 else (new, old):
                        progress(f"{benchmark.module}, round {number + 1}: {side.name}")
                        found[side].append(side.measure(benchmark, rows, data / benchmark.module))
            except BenchmarkFailed as failure:
                failures.append(f"Not compared: {failure}")
            else:
                table += compared(found[old], found[new])
    common.finish(f"The checkout against {old.name}; {common.conditions()}", COLUMNS, table, arguments)
    sys.exit("\n".join(failures) or 0)


if __name__ == "__main__":
    main()
