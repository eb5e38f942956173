"""The runner of Antrea's suite counts cases correctly and keeps the suite's commands off the host."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.cluster.antrea import bed, results


def go_log(events: str) -> str:
    """Expand "RUN T, PASS T" to the lines of ``go test -v=test2json``."""
    pairs = [event.split() for event in events.split(",") if event]
    return "".join(
        f"\x16=== RUN   {name}\n" if word == "RUN" else f"\x16--- {word}: {name} (0.10s)\n"
        for word, name in pairs
    )


@pytest.mark.parametrize(
    ("events", "cases"),
    [
        ("RUN T, SKIP T", {"T": "skipped"}),
        ("RUN T, RUN T/a, PASS T/a, RUN T/ab, FAIL T/ab, FAIL T", {"T/a": "passed", "T/ab": "failed"}),
        ("RUN T, RUN T/a, PASS T/a, FAIL T", {"T": "failed", "T/a": "passed"}),
        ("RUN T, RUN T/a", {"T/a": "failed"}),
        ("", {"T": "failed"}),
    ],
    ids=["no subtests", "subtests", "failed teardown", "timeout", "no start"],
)
def test_each_failure_counts_once(events: str, cases: dict[str, str]) -> None:
    assert results.parse("T", go_log(events)) == cases


def test_results_accumulate_and_an_interrupted_run_does_not_count(tmp_path: Path) -> None:
    for path, events in {
        "TestA/1/full.log": "FAIL TestA/old, FAIL TestA",
        "TestA/2/full.log": "FAIL TestA/x, FAIL TestA/y, FAIL TestA",
        "TestA/3/partial.log": "FAIL TestA",
        "TestA/4/partial.log": "PASS TestA/x, PASS TestA",
        "TestA/5/partial.log": "PASS TestA",
        "TestB/1/running.log": "RUN TestB",
    }.items():
        (tmp_path / path).parent.mkdir(parents=True)
        (tmp_path / path).write_text(go_log(events))
    summary = results.summarize(results.read(tmp_path)).splitlines()
    assert summary[2:] == ["| A | 1 | 1 | 0 |", "| total | 1 | 1 | 0 |", "failed: TestA/y"]
    assert results.is_complete(tmp_path, "TestA")
    assert not results.is_complete(tmp_path, "TestB")


@pytest.mark.parametrize(("command", "status"), [("touch", 126), ("cp /etc/kubernetes/admin.conf", 0)])
def test_node_commands_do_not_write_to_the_host(command: str, status: int, tmp_path: Path) -> None:
    arguments = ["exec", "-w", "/root", "node-1", *command.split(), str(tmp_path / "config")]
    done = subprocess.run([bed.HERE / "docker", *arguments], env={"HOME": str(tmp_path)}, check=False)
    assert done.returncode == status
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(("variable", "status"), [("CNI_COMMAND=ADD", 0), ("HOME=/", 126)])
def test_node_commands_accept_only_cni_variables(variable: str, status: int) -> None:
    arguments = f"exec -e {variable} -i -w /root node-1 kubectl cluster-info dump -o json".split()
    done = subprocess.run([bed.HERE / "docker", *arguments], env={"CONTROL_PLANE_FLAGS": "[]"}, check=False)
    assert done.returncode == status
