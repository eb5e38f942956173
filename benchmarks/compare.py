"""Compare the checkout's speed and memory use with another revision's.

    python -m benchmarks.compare REV [--only ROW] [--rounds N] [--minutes M] [--data DIR] [--json FILE]

Runs the quick benchmark rows at REV and in the checkout (including uncommitted changes), alternating which
goes first. Slow rows run only if ``--only`` selects them. Both sides are copies at paths of equal length,
with this interpreter's third-party packages and the same hash seed in each round. An unmeasured first round
caches their bytecode and data.

`LEGEND` explains the columns, and benchmarks.verdicts the verdicts.

The exit status is 1 if a benchmark failed to run on either side. The measurements do not affect it.
After Ctrl-C or SIGTERM, the table has the completed rounds and the status is 130.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from benchmarks import common, rounds
from benchmarks.rounds import COLUMNS, Figures, Limits
from benchmarks.verdicts import MIN_PAIRS, Verdict
from tests.support.release import CHECKOUT, Installation

LEGEND = """
REV, checkout: each side's median. All figures are times or sizes, so a ratio below 1 is better.
ratio: the trimmed geometric mean of each round's checkout / REV, not the quotient of the medians.
spread: the lowest and the highest ratio of a single round.
interval: the ratio's confidence interval, which decides the verdict.
"""
UNITS = frozenset({"s", "seconds", "ms", "us", "MB"})  # a column with one of these words is compared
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
    "realization.py",
    "node.py",
    "pod_start.py",
)
# The measuring code that those import. Both sides also use the same kube-apiserver and load generator.
_SUPPORT_FROM_CHECKOUT = (
    "benchmarks/egress.py",  # a benchmark that needs a revision after 0.2.0
    "lab/flowmonitor.py",
    "tests/kubernetes/binaries.py",
    "tests/kubernetes/clients.py",
    "tests/support/patience.py",
    "tests/support/waiting.py",
)
_GO_MODULE = "tests/kubernetes/go"
_SLOW = " (slow)"


@dataclass(frozen=True)
class Benchmark:
    """A benchmark module and its ``--only`` rows. ``{data}`` in an option is a directory both sides share."""

    module: str
    quick: tuple[str, ...] = ()
    slow: tuple[str, ...] = ()
    options: str = ""
    shares_setup: bool = True  # otherwise each row runs alone, which keeps a pair of runs close in time

    def label(self, row: str) -> str:
        return f"{self.module}: {row}"

    def batches(self, labels: Sequence[str]) -> list[list[str]]:
        """Return the rows with these labels, grouped by the process that measures them."""
        rows = [row for row in self.quick + self.slow if self.label(row) in labels]
        return [rows] if rows and self.shares_setup else [[row] for row in rows]


BENCHMARKS = (
    Benchmark(
        "imports", ("antrea-controller", "antrea-agent", "antctl"), options="--repeat 1", shares_setup=False
    ),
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
        shares_setup=False,
    ),
    Benchmark(
        "cluster",
        ("start", "connect", "policy", "kubectl", "antctl"),
        options="--repeat 1 --scale 0.084 --nodes 200 --samples 100 --keep {data}",
    ),
    Benchmark("answers", slow=("policies", "statistics"), options="--scale 0.2 --keep {data}"),
    Benchmark("apiserver", slow=("list", "one change", "small gets"), options="--scale 0.2 --repeat 2"),
    Benchmark(
        "flows",
        ("20,000 flows, narrow", "20,000 flows, wide", "15,000 flows of"),
        ("ordered rules", "memory", "agent restart", "CNI", "vswitchd killed"),
    ),
    Benchmark("pod_start", slow=("no rule", "peer", "100 Pods at once")),
    Benchmark("realization", ("policy updated", "labels changed"), ("3,000 policies",), "--repeat 20"),
    Benchmark(
        "policies",
        ("1,000 rules", "5,000 CIDRs"),
        ("10,000 rules", "10,000 priorities", "50,000 priorities", "50,000 CIDRs", "50,000 pods"),
        shares_setup=False,
    ),
    Benchmark("footprint", slow=("synchronized", "idle, each", "labels change", "arrive", "restart")),
    Benchmark("egress", slow=("is edited", "Pod joins", "a status", "is added", "fails", "starts")),
    Benchmark("layer7", slow=("HTTP",)),
    Benchmark("packets", ("logged", "rejected", "DNS answer")),
    Benchmark("services", slow=("first installation", "restart", "one endpoint")),
    Benchmark("hostservices", slow=("first installation", "another NodePort", "flushed")),
    Benchmark("failover", slow=("node lost",), options="--repeat 3"),
    Benchmark("replicas", slow=("killed", "hangs", "stopped"), options="--repeat 2"),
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

    def measure(self, benchmark: Benchmark, rows: Sequence[str], data: Path, seed: int = 0) -> Figures:
        """Run the given rows with a hash seed, and return their measurements. Raises BenchmarkFailed."""
        module = f"benchmarks.{benchmark.module}"
        command = [str(self._commands / "python"), "-m", module, f"--json={self._result}"]
        command += [word.format(data=data) for word in benchmark.options.split()]
        command += [f"--only={row}" for row in rows]
        environment = {key: value for key, value in os.environ.items() if not key.startswith("PYTHON")}
        environment["PATH"] = f"{self._commands}{os.pathsep}{os.environ['PATH']}"
        environment["PYTHONHASHSEED"] = str(seed)
        environment[common.COMPARING] = "1"
        with subprocess.Popen(
            command,
            cwd=self._source,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
            process_group=0,  # so that Ctrl-C interrupts it only once, below
        ) as process:
            try:
                _, errors = process.communicate()
            except KeyboardInterrupt:
                process.terminate()
                process.communicate()  # it needs its source to remove its lab
                raise
        if process.returncode:
            raise BenchmarkFailed(f"{module} of {self.name}:\n{errors[-1500:]}")
        if not (found := figures(benchmark, json.loads(self._result.read_text()))):
            raise BenchmarkFailed(f"{module} of {self.name} reported no time or size")
        return found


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
    command = ["git", "-C", str(CHECKOUT), "archive", "--end-of-options", f"{revision}^{{commit}}"]
    packed = subprocess.run(command, capture_output=True)
    if packed.returncode:
        sys.exit(f"{revision} is no revision of this checkout: name a commit, branch or tag of `git log`")
    target.mkdir(parents=True, exist_ok=True)
    unpacked = subprocess.run(["tar", "-x", "-C", str(target)], input=packed.stdout, capture_output=True)
    if unpacked.returncode:  # tar reports every file, and a partial write without its reason
        raise OSError("; ".join(unpacked.stderr.decode(errors="replace").splitlines()[:2]))
    for path in (*(f"benchmarks/{name}" for name in FROM_CHECKOUT), *_SUPPORT_FROM_CHECKOUT):
        (target / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(CHECKOUT / path, target / path)
    shutil.rmtree(target / _GO_MODULE, ignore_errors=True)
    shutil.copytree(CHECKOUT / _GO_MODULE, target / _GO_MODULE)
    return target


def copy_checkout(target: Path, checkout: Path = CHECKOUT) -> Path:
    """Copy the files that git does not ignore into ``target``, with their uncommitted changes."""
    command = ["git", "-C", str(checkout), "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    for name in set(subprocess.check_output(command, text=True).split("\0")):
        if (checkout / name).is_file() or (checkout / name).is_symlink():
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(checkout / name, target / name, follow_symlinks=False)
    return target


def _install(revision: str, scratch: Path) -> tuple[Side, Side]:
    try:
        return (
            Side(revision, export(revision, scratch / "old/source"), scratch / "old/venv"),
            Side("the checkout", copy_checkout(scratch / "new/source"), scratch / "new/venv"),
        )
    except OSError as error:
        sys.exit(
            f"Cannot copy {revision} and the checkout to {scratch.parent}: {error}. "
            "Set TMPDIR to a directory with free space."
        )


def summarize(table: Sequence[common.Row]) -> str:
    """Return the number of figures with each verdict."""
    counts = Counter(row["verdict"].partition(":")[0] for row in table)
    summary = ", ".join(f"{counts[verdict]} {verdict}" for verdict in Verdict) + "."
    if counts[Verdict.UNDECIDED]:
        summary += (
            " An undecided figure may have changed: use an idle machine, or raise --minutes and --rounds."
        )
    return summary


def main() -> None:
    quick = [each.label(row) for each in BENCHMARKS for row in each.quick]
    slow = [each.label(row) + _SLOW for each in BENCHMARKS for row in each.slow]
    parser = common.parser("The checkout against a revision.", quick + slow)
    parser.add_argument("revision", metavar="REV", help="a commit, branch or tag")
    parser.add_argument(
        "--rounds",
        type=common.count,
        metavar="N",
        help=f"maximum runs per side (default {Limits.rounds}, 1 with --smoke); a verdict needs {MIN_PAIRS}",
    )
    parser.add_argument(
        "--minutes",
        type=common.duration,
        default=Limits.seconds / 60,
        metavar="M",
        help="how long an undecided row is repeated (default %(default)g)",
    )
    parser.add_argument(
        "--data", type=common.directory, metavar="DIR", help="keep the generated clusters there for reuse"
    )
    arguments = parser.parse_args()
    wanted = common.chosen(quick + slow, arguments.only) if arguments.only else quick
    wanted = [label.removesuffix(_SLOW) for label in wanted]
    batches = [(each, rows) for each in BENCHMARKS for rows in each.batches(wanted)]
    most_rounds = arguments.rounds or common.size(Limits.rounds, smoke=1)
    limits = Limits(most_rounds, 60 * arguments.minutes, Limits.risk / len(batches))
    progress = common.Progress()
    table: list[common.Row] = []
    failures, interrupted = [], False
    with tempfile.TemporaryDirectory(prefix="antrea-compare-") as temporary:
        scratch = Path(temporary)
        data = (arguments.data or scratch).resolve()
        old, new = _install(arguments.revision, scratch)

        def measure(side: Side, benchmark: Benchmark, rows: Sequence[str], number: int) -> Figures:
            step = f"round {number}" if number else "warm-up"
            progress(f"{benchmark.label('; '.join(rows))}, {step}: {side.name}")
            return side.measure(benchmark, rows, data / benchmark.module, seed=number)

        for benchmark, rows in batches:
            before, after = partial(measure, old, benchmark), partial(measure, new, benchmark)
            try:
                before(rows, 0)
                after(rows, 0)
                table += rounds.compare(before, after, rows, limits)
            except BenchmarkFailed as failure:
                failures.append(f"Not compared: {failure}")
            except KeyboardInterrupt as interrupt:
                table += interrupt.table if isinstance(interrupt, rounds.Interrupted) else []
                interrupted = True
                break
    if table:
        common.print_table(f"The checkout against {old.name}; {common.conditions()}", COLUMNS, table)
        print(LEGEND, summarize(table), sep="\n", flush=True)
    for message in failures:
        print(message, file=sys.stderr)
    common.write_json(table, arguments)
    if interrupted:
        raise KeyboardInterrupt
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
