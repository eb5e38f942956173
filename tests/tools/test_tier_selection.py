"""Every test runs in exactly one tier, every tier runs in CI, and CI rejects skips that are not listed."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.support.tiers import TIERS

ROOT = Path(__file__).parents[2]


def passed(done):
    return re.findall(r"::test_(\w+) PASSED", done.stdout)


@pytest.mark.parametrize("tier", ["unit", "scenarios", "packets", "failover"])
def test_test_with_several_markers_runs_in_one_tier(run_pytest, tier):
    text = """
def test_unit(): pass
@pytest.mark.lab
class TestInLab:
    def test_scenarios(self): pass
    @pytest.mark.packets
    def test_packets(self): pass
    @pytest.mark.daemons
    @pytest.mark.failover
    def test_failover(self): pass
"""
    assert passed(run_pytest({"test_a": text}, "--tier", tier)) == [tier]


def test_test_that_its_own_tier_would_miss_fails_the_unit_tier(run_pytest):
    files = {"shared": "@pytest.mark.lab\ndef test_b(): pass", "test_a": "from shared import test_b"}
    done = run_pytest(files, "--tier", "unit")
    assert done.returncode == pytest.ExitCode.TESTS_FAILED
    assert "write pytest.mark.lab in test_a.py itself" in done.stdout


def test_unit_test_that_starts_a_daemon_fails(run_pytest):
    text = """
from tests.support.daemons import forbid_in_unit_tier
def test_unit(): forbid_in_unit_tier('a controller')
@pytest.mark.daemons
def test_marked(): forbid_in_unit_tier('a controller')
"""
    done = run_pytest({"test_a": text})
    assert passed(done) == ["marked"]
    assert "add pytest.mark.daemons to tests/test_a.py::test_unit" in done.stdout


def test_lab_helpers_of_the_benchmarks_do_not_import_pytest():
    code = "import sys, benchmarks.policies; assert 'pytest' not in sys.modules"
    subprocess.run([sys.executable, "-c", code], cwd=ROOT, check=True)


def test_files_of_one_group_run_consecutively(run_pytest):
    group = "pytestmark = pytest.mark.xdist_group('lab')\n"
    files = {f"test_{name}": f"{'' if name == 'b' else group}def test_{name}(): pass" for name in "abc"}
    assert passed(run_pytest(files)) == ["a", "c", "b"]


@pytest.mark.parametrize(
    ("text", "environment", "fails"),
    [
        ("def test_a(): pytest.skip('other')", {}, False),
        ("def test_a(): pytest.skip('other')", {"CI": "true"}, True),
        ("def test_a(): pytest.skip()", {"CI": "true"}, True),
        ("@pytest.mark.skipif(True, reason='other')\ndef test_a(): pass", {"CI": "true"}, True),
        ("pytest.importorskip('missing')", {"CI": "true"}, True),
        ("def test_a(): pytest.skip('listed reason')", {"CI": "true"}, False),
        ("def test_a(): pytest.skip('other')", {"CI": "true", "OPTIONAL_TIERS": "kernel unit"}, False),
        ("def test_a(): pytest.skip('other')", {"CI": "true", "OPTIONAL_TIERS": "kernel"}, True),
    ],
)
def test_unlisted_skip_fails_only_in_ci(run_pytest, text, environment, fails):
    done = run_pytest({"test_a": text}, **environment)
    assert (done.returncode != 0, "skipped in CI" in done.stdout) == (fails, fails), done.stdout


def tiers_of(*targets):
    command = ["make", "--dry-run", *targets]
    output = subprocess.check_output(command, cwd=ROOT, env={"PATH": os.environ["PATH"]}, text=True)
    return sorted(" ".join(re.findall(r"tools/tiers (.*)", output)).split())


def test_makefile_and_workflow_run_every_tier_once():
    workflow = yaml.safe_load((ROOT / ".github/workflows/ci.yaml").read_text())
    assert "vm" in tiers_of("release-check")
    expected = sorted({*TIERS, "lint", "types", "docs"} - {"vm"})
    assert sorted(workflow["jobs"]["test"]["strategy"]["matrix"]["tier"]) == expected
    assert tiers_of("test", "test-rest") == tiers_of("test-all") == tiers_of("test", "SOAK=1") == expected
