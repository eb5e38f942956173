"""tools/tiers on a Makefile of its own: what runs beside what, and what the end says."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

TIERS = Path(__file__).parents[2] / "tools" / "tiers"
MAKEFILE = """
lab:  # waits for who runs beside it
	@mkfifo meeting; read word < meeting; echo "met $$word"
unit:
	@until [ -p meeting ]; do :; done; echo unit > meeting
	@echo "=== 2 passed, 1 skipped in 3.21s ==="
broken:
	@echo "FAILED tests/test_a.py::test_b - assert 1 == 2"
	@echo "=== 1 failed, 4 passed in 1.50s ==="; exit 1
busy:
	@if [ -e tried ]; then echo "=== 1 passed in 0.10s ==="; else \\
	touch tried; echo "$(PYTEST_ARGS)"; echo "=== 1 failed, 4 passed in 1.50s ==="; exit 1; fi
kernel:
	@$(PYTHON) -m pytest -ra --disable-plugin-autoload test_skipped.py
endless:
	@trap 'echo taken down > end; exit 1' INT; echo $$$$ > begun; while :; do sleep 0.05; done
"""


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    (tmp_path / "tools").mkdir()
    shutil.copy(TIERS, tmp_path / "tools" / "tiers")
    (tmp_path / "Makefile").write_text(MAKEFILE)
    return tmp_path


def run(checkout: Path, *tiers: str, **environment: str) -> tuple[int, str, list[str]]:
    """The exit status, all that was said, and the summary."""
    kept = {key: value for key, value in os.environ.items() if key not in ("CI", "PYTEST_ARGS", "MAKEFLAGS")}
    done = subprocess.run(
        [sys.executable, checkout / "tools" / "tiers", *tiers],
        env=kept | environment, capture_output=True, text=True, check=False,
    )  # fmt: skip
    summary = done.stdout.partition("=== all\n")[2].splitlines()
    return (
        done.returncode,
        done.stdout,
        [re.sub(r" \d+ s(?= )", "", re.sub(r"\s+", " ", line)) for line in summary],
    )


def test_who_waits_for_packets_runs_beside_who_computes(checkout: Path) -> None:
    code, said, summary = run(checkout, "lab", "unit")
    assert (code, summary) == (0, ["ok lab ", "ok unit 2 passed, 1 skipped in 3.21s"])
    assert "=== lab\nmet unit\n" in said


def test_one_that_fails_keeps_no_other_from_running(checkout: Path) -> None:
    code, _, summary = run(checkout, "broken", "lab", "unit")
    assert code == 1
    assert summary == [
        "FAILED broken 1 failed, 4 passed in 1.50s",
        " tests/test_a.py::test_b - assert 1 == 2",
        "ok lab ",
        "ok unit 2 passed, 1 skipped in 3.21s",
    ]


def test_what_fails_once_has_failed_in_ci_too(checkout: Path) -> None:
    code, said, summary = run(checkout, "busy", CI="true", PYTEST_ARGS="-k 'a or b'")
    assert (code, summary) == (1, ["FAILED busy 1 failed, 4 passed in 1.50s"])
    assert "-k 'a or b'\n" in said


@pytest.mark.parametrize(
    ("environment", "status", "outcome"),
    [
        ({}, 0, "skipped"),
        ({"CI": "true", "OPTIONAL_TIERS": "cluster"}, 1, "FAILED"),
        ({"CI": "true", "OPTIONAL_TIERS": "cluster kernel"}, 0, "skipped"),
    ],
)
def test_a_skipped_tier_shows_its_main_reason_and_fails_ci(
    checkout: Path, environment: dict[str, str], status: int, outcome: str
) -> None:
    (checkout / "test_skipped.py").write_text(
        "import pytest\n"
        "def test_a(): pytest.skip('no browser')\n"
        "def test_b(): pytest.skip('no guest: build it')\n"
        "@pytest.mark.skip(reason='no guest: build it')\n"
        "def test_c(): pass\n"
    )
    code, _, (line,) = run(checkout, "kernel", PYTHON=sys.executable, **environment)
    assert code == status
    assert re.fullmatch(rf"{outcome} kernel 3 skipped in \S+s: no guest: build it", line)


@pytest.mark.parametrize("words", [(), ("-n",), ("tools",)])
def test_to_name_no_tier_is_no_success(checkout: Path, words: tuple[str, ...]) -> None:
    assert run(checkout, *words) == (1, "", [])


@pytest.mark.parametrize("signals", [[signal.SIGTERM], [signal.SIGQUIT], [signal.SIGINT, signal.SIGTERM]])
def test_who_interrupts_gets_what_was_said_and_leaves_nothing(checkout: Path, signals: list[int]) -> None:
    command = [sys.executable, checkout / "tools" / "tiers", "endless"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        while not (checkout / "begun").exists():
            assert process.poll() is None
        for number in signals:
            process.send_signal(number)
        said, _ = process.communicate()
    assert process.returncode == 130
    assert "=== endless\n" in said
    assert (checkout / "end").read_text() == "taken down\n"
