import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.tiers import ALLOWED_SKIPS

ROOT = Path(__file__).parents[2]


@pytest.fixture
def run_pytest(tmp_path):
    """Return a function that writes test files and runs pytest with the selection plugins on them."""
    (tmp_path / "tests").mkdir()
    (tmp_path / "pytest.ini").touch()
    (tmp_path / ALLOWED_SKIPS).write_text("# comment\n\nlisted reason\n")

    def run(files, *arguments, **environment):
        for name, text in files.items():
            (tmp_path / "tests" / f"{name}.py").write_text(f"import pytest\n{text}\n")
        plugins = ["--disable-plugin-autoload", "-p", "tests.support.tiers", "-p", "tests.support.parts"]
        return subprocess.run(
            [sys.executable, "-m", "pytest", "-v", *plugins, *arguments],
            cwd=tmp_path, env={"PYTHONPATH": str(ROOT), **environment}, capture_output=True, text=True,
        )  # fmt: skip

    return run
