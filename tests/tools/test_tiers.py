"""tools/tiers schedules the targets of a Makefile, shows their progress and prints one summary."""

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.waiting import wait_until

MAKEFILE = """
lab:  # ends only if it runs concurrently with unit
	@read word < meeting; echo "met $$word"
unit:
	@echo unit > meeting
	@echo "=== 2 passed, 7 deselected in 3.21s ==="
broken:
	@echo "FAILED tests/test_a.py::test_b - assert 1 == 2"
	@echo "=== 1 failed, 4 passed in 1.50s ==="; exit 1
lint:
	@false
flaky:
	@if [ -e tried ]; then echo "=== 1 passed in 0.10s ==="; else \\
	touch tried; echo "$(PYTEST_ARGS)"; echo "=== 1 failed, 4 passed in 1.50s ==="; exit 1; fi
pytest:
	@$(PYTHON) -m pytest -ra --disable-plugin-autoload -p xdist.plugin $(PYTEST_OUTPUT) $(PYTEST_ARGS)
endless:
	@trap 'echo taken down > end; exit 1' INT; echo $$$$ > begun; while :; do sleep 0.05; done
ALONE = @mkdir lock && sleep 0.2 && rmdir lock
before:
	$(ALONE)
failover:
	$(ALONE)
after:
	$(ALONE)
"""


@pytest.fixture
def checkout(tmp_path):
    (tmp_path / "tools").mkdir()
    shutil.copy(Path(__file__).parents[2] / "tools/tiers", tmp_path / "tools")
    (tmp_path / "Makefile").write_text(MAKEFILE)
    os.mkfifo(tmp_path / "meeting")
    return tmp_path


def start(checkout, *tiers, **environment):
    defaults = {"PATH": os.environ["PATH"], "PYTHON": sys.executable, "TIER_JOBS": "2"}
    command = [sys.executable, checkout / "tools/tiers", *tiers]
    return subprocess.Popen(command, env=defaults | environment, stdout=subprocess.PIPE, text=True)


def run(checkout, *tiers, **environment):
    """Return the exit status, the output, and the lines of the summary without durations."""
    with start(checkout, *tiers, **environment) as process:
        output, _ = process.communicate()
    summary = re.sub(r" \d+:\d\d", "", output.partition("=== summary")[2]).splitlines()[1:]
    return process.returncode, output, [" ".join(line.split()) for line in summary]


def test_passing_tiers_run_concurrently_and_write_only_to_their_logs(checkout):
    status, output, summary = run(checkout, "lab", "unit")
    assert (status, summary) == (0, ["ok lab", "ok unit 2 passed", "tests: 2 passed, 0 failed, 0 skipped"])
    assert "met unit" not in output
    assert (checkout / ".test-logs/lab.log").read_text() == "met unit\n"


def test_failover_tier_runs_alone(checkout):
    assert run(checkout, "before", "failover", "after", TIER_JOBS="3")[0] == 0


def test_tier_jobs_limits_concurrency(checkout):
    assert run(checkout, "before", "after", TIER_JOBS="1")[0] == 0


def test_failed_tier_does_not_stop_the_others(checkout):
    status, _, summary = run(checkout, "broken", "lab", "unit")
    assert status == 1
    assert summary == [
        "FAILED broken 1 failed, 4 passed",
        "tests/test_a.py::test_b - assert 1 == 2",
        "see .test-logs/broken.log",
        "ok lab",
        "ok unit 2 passed",
        "tests: 6 passed, 1 failed, 0 skipped",
    ]


@pytest.mark.parametrize("tier", ["broken", "lint"])
def test_tier_fails_even_if_make_ignores_errors(checkout, tier):
    status, _, summary = run(checkout, tier, MAKEFLAGS="i")
    assert (status, summary[0].split()[0]) == (1, "FAILED")


def test_failed_tier_is_not_retried_in_ci(checkout):
    status, output, summary = run(checkout, "flaky", CI="true", PYTEST_ARGS="-k 'a or b'")
    assert (status, summary[0]) == (1, "FAILED flaky 1 failed, 4 passed")
    assert "-k 'a or b'\n" in output


@pytest.mark.parametrize("workers", ["-n0", "-n1"])
def test_progress_shows_percentage_and_failures_while_tier_runs(checkout, workers):
    (checkout / "test_slow.py").write_text(
        "def test_fails(): assert 1 == 2\ndef test_passes(): open('meeting').read()\n"
    )
    with start(checkout, "pytest", "failover", PYTEST_ARGS=workers, PROGRESS_SECONDS="1") as process:
        line = next(line for line in process.stdout if "%" in line)
        (checkout / "meeting").write_text("")
        output = process.stdout.read()
    assert line.endswith("  pytest 50% (1 failed); then failover\n")
    assert "assert 1 == 2" in output
    assert "PASSED" not in output


@pytest.mark.parametrize("workers", ["-n0", "-n1"])
def test_aborted_tier_fails_and_the_summary_says_why(checkout, workers):
    (checkout / "conftest.py").write_text("def pytest_runtest_makereport(): raise OSError('no report')\n")
    (checkout / "test_a.py").write_text("def test_a(): pass\n")
    status, _, summary = run(checkout, "pytest", PYTEST_ARGS=workers)
    assert (status, summary[:2]) == (1, ["FAILED pytest", "pytest aborted: OSError: no report"])


def test_summary_gives_reasons_for_skipped_tier(checkout):
    (checkout / "test_skipped.py").write_text(
        "import pytest\n"
        "def test_a(): pytest.skip('no browser')\n"
        "def test_b(): pytest.skip('no guest: build it')\n"
        "@pytest.mark.skip(reason='no guest: build it')\n"
        "def test_c(): pass\n"
    )
    status, _, summary = run(checkout, "pytest")
    assert (status, summary[0]) == (0, "skipped pytest 3 skipped")
    assert summary[1:3] == ["2 skipped: no guest: build it", "1 skipped: no browser"]


@pytest.mark.parametrize("words", [(), ("-n",), ("tools",)])
def test_arguments_without_a_tier_are_rejected(checkout, words):
    assert run(checkout, *words) == (1, "", [])


@pytest.mark.parametrize("jobs", ["0", "-1", "two"])
def test_invalid_tier_jobs_is_rejected(checkout, jobs):
    assert run(checkout, "before", TIER_JOBS=jobs) == (1, "", [])


@pytest.mark.parametrize("signals", [[signal.SIGTERM], [signal.SIGQUIT], [signal.SIGINT, signal.SIGTERM]])
def test_signal_tears_down_tier_and_prints_its_output(checkout, signals):
    with start(checkout, "endless") as process:
        wait_until((checkout / "begun").exists)
        for number in signals:
            process.send_signal(number)
        output, _ = process.communicate()
    assert process.returncode == 130
    assert "=== endless\n" in output
    assert (checkout / "end").read_text() == "taken down\n"
