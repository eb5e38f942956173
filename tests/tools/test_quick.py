"""tools/quick finds the tests that a change concerns, and the nearest of them first."""

from __future__ import annotations

import runpy
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).parents[2]
concerned = runpy.run_path(str(CHECKOUT / "tools" / "quick"))["concerned"]


def test_tests_that_import_a_changed_file_the_nearest_first() -> None:
    found = concerned(["lab/supervisor/control.py", "README.md"])
    direct, through_others = "tests/lab/test_control.py", "tests/lab/test_lifecycle.py"
    assert found.index(direct) < found.index(through_others)
    assert "tests/computation/test_growth.py" not in found


def test_a_changed_test_is_its_own_and_a_conftest_that_of_its_folder() -> None:
    assert concerned(["tests/lab/test_control.py"]) == ["tests/lab/test_control.py"]
    found = concerned(["tests/lab/api/conftest.py"])
    assert "tests/lab/api/test_rules.py" in found
    assert "tests/lab/test_control.py" not in found


@pytest.mark.parametrize(
    ("changed", "test"),
    [
        ("tests/kernel/guest.py", "tests/kernel/test_datapath.py"),  # through a conftest.py
        ("computation/__init__.py", "tests/computation/test_growth.py"),
        ("benchmarks/compare.py", "tests/benchmarks/test_compare.py"),
    ],
)
def test_what_a_test_does_not_name_concerns_it_too(changed: str, test: str) -> None:
    assert test in concerned([changed])


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """One module and its test, committed to main."""
    if not shutil.which("git"):
        pytest.skip("`make quick` needs git, which is not installed")
    for package in ("shop", "openapi", "deploy", "benchmarks", "manual", "tests"):
        (tmp_path / package).mkdir()
        (tmp_path / package / "__init__.py").touch()
    (tmp_path / "pyproject.toml").write_text('[tool.importlinter]\nroot_packages = ["shop"]\n')
    (tmp_path / "shop" / "prices.py").write_text("TEA = 3\n")
    test = "from shop import prices\n\n\ndef test_tea():\n    assert prices.TEA == 3\n"
    (tmp_path / "tests" / "test_prices.py").write_text(test)
    (tmp_path / "tools").mkdir()
    shutil.copy(CHECKOUT / "tools" / "quick", tmp_path / "tools")
    commit = "git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm first"
    subprocess.run(f"git init -qb main && git add . && {commit}", shell=True, cwd=tmp_path, check=True)
    return tmp_path


@pytest.mark.parametrize(
    ("change", "status", "said"),
    [
        ("true", 0, "no Python file was changed"),
        ("echo 'COFFEE = 4' >> shop/prices.py", 0, "1 passed"),
        ("git mv shop/prices.py shop/costs.py", 1, "cannot import name 'prices'"),
        ("echo 'TEA =' > shop/prices.py", 1, "quick: Syntax error in"),
        ("git branch -m other", 1, "there is no main or origin/main"),
        ("echo damaged > .git/index", 1, "git cannot tell what was changed"),
    ],
)
def test_it_passes_only_what_it_could_check(checkout: Path, change: str, status: int, said: str) -> None:
    subprocess.run(change, shell=True, cwd=checkout, check=True)
    done = subprocess.run(
        [sys.executable, "tools/quick"], cwd=checkout, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    )
    assert said in done.stdout.decode()
    assert done.returncode == status
