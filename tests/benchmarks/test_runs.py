"""How benchmarks order, summarize and end their runs."""

import subprocess
import sys
from argparse import Namespace

import pytest

from benchmarks import common
from benchmarks.scale import starts
from benchmarks.scale.__main__ import summarize
from tests.support.release import CHECKOUT

TERMINATED = """
import asyncio, signal
from benchmarks import common

async def measure():
    try:
        asyncio.get_running_loop().call_soon(signal.raise_signal, signal.SIGTERM)
        await asyncio.Event().wait()
    finally:
        signal.raise_signal(signal.SIGTERM)
        await asyncio.to_thread(print, "cleaned up")

signal.signal(signal.SIGINT, signal.{})
common.parser("", [])
asyncio.run(measure())
"""


@pytest.mark.parametrize("sigint", ["default_int_handler", "SIG_IGN"])
def test_sigterm_lets_a_benchmark_clean_up(sigint):
    command = [sys.executable, "-c", TERMINATED.format(sigint)]
    done = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, timeout=60)
    assert done.stdout == "cleaned up\n"
    assert (done.returncode, done.stderr) == (130, "Interrupted.\n")


def test_a_package_names_its_command_and_keeps_the_traceback_of_an_error(tmp_path):
    (tmp_path / "toy").mkdir()
    program = "from benchmarks import common; common.parser('', []).print_usage(); 1 / 0"
    (tmp_path / "toy/__main__.py").write_text(program)
    command = ["env", f"PYTHONPATH={tmp_path}", sys.executable, "-m", "toy"]
    done = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, timeout=60)
    assert done.stdout.startswith("usage: python -m toy [-h]")
    assert (done.returncode, done.stderr.split()[0]) == (1, "Traceback")


def test_a_full_disk_is_reported_after_the_table(capsys):
    with pytest.raises(SystemExit, match="--json /dev/full: No space left on device; name a"):
        common.finish("", ["row"], [{"row": "measured"}], Namespace(json="/dev/full"))
    assert "measured" in capsys.readouterr().out


def test_the_sides_take_turns_at_going_first():
    assert "".join(common.by_turns("ab", 3)) == "abbaab"


def test_repeated_scale_runs_give_the_median_and_keep_a_single_failure():
    runs = [
        [{"phase": "all", "CPU s": seconds, "Lease lost": lost}]
        for seconds, lost in (([1, 6], 0), ([9, 5], 1), ([2, 4], 0))
    ]
    assert summarize(runs[:1]) == runs[0]
    assert summarize(runs) == [
        {"phase": "all", "of the runs": "median", "CPU s": [2, 5], "Lease lost": 0},
        {"phase": "all", "of the runs": "lowest", "CPU s": [1, 4], "Lease lost": 0},
        {"phase": "all", "of the runs": "highest", "CPU s": [9, 6], "Lease lost": 1},
    ]


def test_pods_without_a_decision_count_as_not_started():
    result = {"pods": 10, "waits": [0.1] * 7 + [2.0], "held": 1, "refused": 1}
    expected = {"Pods/s": 5, "p50 ms": 100, "longest ms": 2000, "held %": 10, "not started %": 30}
    assert starts.summarize(result, 2, acknowledged=True) == expected


@pytest.mark.parametrize(("busy", "added"), [(80, 0.25), (95, None)])
def test_a_saturated_replica_gives_no_cost_of_acknowledgements(busy, added):
    without, acknowledged = {"cores": 0.25, "busy %": 30}, {"cores": 0.5, "busy %": busy}
    assert starts.with_added_cores(without, acknowledged)[1]["added cores"] == added
