"""tools/progress, through which tools/setup runs apt and pip."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
from pathlib import Path

import pytest

PROGRESS = Path(__file__).parents[2] / "tools/progress"


def start(*words: str | Path, **variables: str) -> subprocess.Popen[str]:
    variables = {**os.environ, "PROGRESS_SECONDS": "0.1", **variables}
    return subprocess.Popen(
        [PROGRESS, *words], env=variables, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )


def test_it_shows_the_latest_line_and_the_failure_without_colours(tmp_path: Path) -> None:
    script = r"printf '\033[31mfetching\033[0m\n'; read line; echo broken; exit 3"
    with start(tmp_path / "log", "sh", "-c", script) as running:
        assert any(line.endswith(" s  fetching\n") for line in running.stderr or ())
        assert running.communicate("\n")[1].endswith("broken\n")
    assert running.returncode == 3
    assert (tmp_path / "log").read_text() == "fetching\nbroken\n"


@pytest.mark.skipif(not shutil.which("apt-get"), reason="apt is not installed")
def test_it_waits_for_another_apt(tmp_path: Path) -> None:
    """An apt of its own, without sources."""
    (tmp_path / "apt.conf").write_text(
        f'Dir "{tmp_path}"; Dir::State::Lists "{tmp_path}"; Dir::Cache "{tmp_path}";'
    )
    with (tmp_path / "lock").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        running = start(os.devnull, "apt-get", "update", APT_CONFIG=str(tmp_path / "apt.conf"))
        assert any("waiting for another apt" in line for line in running.stderr or ())
    said = running.communicate()[1]
    assert running.returncode == 0, said
