"""benchmarks.compare: each side runs its own code under the same conditions."""

from __future__ import annotations

import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from benchmarks import common, compare
from benchmarks.compare import Benchmark, BenchmarkFailed, Side, copy_checkout, export

TOY = """
import json, sys, runtime
rows = [{"row": "one", "s": runtime.SECONDS, "MB": hash("x"), "flows/s": 9, "samples": 3, "p99 ms": None}]
json.dump(rows, open(sys.argv[1].removeprefix("--json="), "w"))
"""


def test_a_side_runs_its_own_modules_and_gives_times_and_sizes(tmp_path: Path) -> None:
    source = tmp_path / "source"
    (source / "benchmarks").mkdir(parents=True)
    (source / "benchmarks/toy.py").write_text(TOY)
    (source / "runtime.py").write_text("SECONDS = 1.5")
    (source / "pyproject.toml").write_text("[project.scripts]")
    side = Side("v1", source, tmp_path / "environment")
    first, again, other = (side.measure(Benchmark("toy"), ["one"], tmp_path, seed) for seed in (1, 1, 2))
    assert first == {("toy: one", "s"): 1.5, ("toy: one", "MB"): again["toy: one", "MB"]}
    assert first != other
    with pytest.raises(BenchmarkFailed, match=r"(?s)benchmarks\.packets of v1.*No module named"):
        side.measure(Benchmark("packets"), [], tmp_path)


@pytest.mark.skipif(bool(compare.why_not()), reason=compare.why_not() or "")
def test_the_copy_of_a_checkout_has_uncommitted_changes_but_no_ignored_files(tmp_path: Path) -> None:
    checkout = tmp_path / "checkout"
    changes = """
        git init -q && touch edited deleted && git add . && rm deleted
        printf new | tee edited added ignored && printf ignored >.gitignore
    """
    checkout.mkdir()
    subprocess.run(["sh", "-ec", changes], cwd=checkout, check=True)
    copied = {path.name: path.read_text() for path in copy_checkout(tmp_path / "copy", checkout).iterdir()}
    assert copied == {"edited": "new", "added": "new", ".gitignore": "ignored"}


def test_the_summary_warns_of_undecided_figures() -> None:
    table = [{"verdict": each} for each in ("within 10%", "undecided", "undecided: not above 0")]
    assert compare.summarize(table[:1]) == "0 WORSE, 0 better, 1 within 10%, 0 undecided."
    assert "2 undecided. An undecided figure may have changed" in compare.summarize(table)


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
@pytest.mark.parametrize("revision", ["no-such-thing", "HEAD:docs"])
def test_an_unknown_revision_is_named(revision: str, tmp_path: Path) -> None:
    with pytest.raises(SystemExit, match=f"{revision} is no revision"):
        export(revision, tmp_path)


@pytest.mark.skipif(bool(compare.why_not()), reason=compare.why_not() or "")
def test_a_copy_that_does_not_fit_is_reported_in_one_line() -> None:
    command = ["sh", "-c", 'ulimit -f 1; exec "$0" -B -m benchmarks.compare HEAD', sys.executable]
    done = subprocess.run(command, cwd=compare.CHECKOUT, capture_output=True, text=True, timeout=60)
    (line,) = done.stderr.splitlines()
    assert line.startswith("Cannot copy HEAD")
    assert "Set TMPDIR" in line
