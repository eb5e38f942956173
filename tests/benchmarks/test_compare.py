"""benchmarks.compare: each side runs its own code, and a verdict needs all rounds."""

from __future__ import annotations

from importlib import import_module
from pathlib import Path

import pytest

from benchmarks import common, compare
from benchmarks.compare import Benchmark, BenchmarkFailed, Side, compared, export

TOY = """
import json, sys, runtime
rows = [{"row": "one", "s": runtime.SECONDS, "flows/s": 9, "samples": 3, "p99 ms": None}]
json.dump(rows, open(sys.argv[1].removeprefix("--json="), "w"))
"""


def test_a_side_runs_its_own_modules_and_gives_times_and_sizes(tmp_path: Path) -> None:
    source = tmp_path / "source"
    (source / "benchmarks").mkdir(parents=True)
    (source / "benchmarks/toy.py").write_text(TOY)
    (source / "runtime.py").write_text("SECONDS = 1.5")
    (source / "pyproject.toml").write_text("[project.scripts]")
    side = Side("v1", source, tmp_path / "environment")
    assert side.measure(Benchmark("toy"), ["one"], tmp_path) == {("toy: one", "s"): 1.5}
    with pytest.raises(BenchmarkFailed, match=r"(?s)benchmarks\.packets of v1.*No module named"):
        side.measure(Benchmark("packets"), [], tmp_path)


@pytest.mark.parametrize(
    "after, ratio, spread, verdict",
    [
        ([3, 4, 6], 2, "1.50–3.00", "WORSE"),
        ([1, 1, 1.5], 0.5, "0.50–0.75", "better"),
        ([2, 4, 6], 2, "1.00–3.00", ""),
        ([6], 3, "3.00–3.00", ""),
        ([-1, 1], None, None, None),  # an event may come before the answer that it is measured from
    ],
)
def test_a_verdict_needs_all_rounds(after: list[float], ratio: float, spread: str, verdict: str) -> None:
    key = ("row", "s")
    (row,) = compared([{key: 2}] * len(after), [{key: each, ("new row", "s"): 1} for each in after])
    assert (row.get("ratio"), row.get("spread"), row.get("verdict")) == (ratio, spread, verdict)


@pytest.mark.parametrize("entry", compare.BENCHMARKS, ids=lambda entry: entry.module)
@pytest.mark.filterwarnings("ignore::DeprecationWarning:benchmarks.policies")  # it also runs on old releases
def test_every_compared_row_exists_in_its_benchmark(entry: Benchmark) -> None:
    module = import_module(f"benchmarks.{entry.module}")
    rows = getattr(module, "ROWS", None) or [module.ROW]
    for row in entry.quick + entry.slow:
        assert common.chosen(list(rows), [row])


def test_export_without_git_names_the_remedy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SystemExit, match="install git"):
        export("HEAD", tmp_path)


@pytest.mark.skipif(bool(compare.why_not()), reason=compare.why_not() or "")
def test_an_unknown_revision_is_named(tmp_path: Path) -> None:
    with pytest.raises(SystemExit, match="no-such-thing is no revision"):
        export("no-such-thing", tmp_path)
