"""The parts of CI cover every test and fit their time, and each soak test has a short form."""

import json
import os
import shutil
import subprocess
import sys
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.durations import has_file
from tests.support.parts import DURATIONS, PARTS, UNDIVIDED_TIERS, divide, estimate, read_durations
from tests.support.tiers import TIERS
from tests.tools.test_tier_selection import ROOT, passed

MAX_PART_MINUTES = 35  # of CI's 45; the installation and `make test` take the rest
DIVIDED_TIERS = [tier for tier in TIERS if tier not in UNDIVIDED_TIERS]
LAB = "pytestmark = pytest.mark.lab\n"
LIST_MARKERS = """
import json, pathlib, sys, pytest
class Plugin:
    def pytest_collection_finish(self, session):
        tests = {item.nodeid: {m.name: m.args for m in item.iter_markers()} for item in session.items}
        pathlib.Path(sys.argv[1]).write_text(json.dumps(tests, default=str, skipkeys=True))
sys.exit(pytest.main(["--collect-only", "-qq", "-pno:cacheprovider", *sys.argv[2:]], [Plugin()]))
"""


@pytest.fixture
def durations(tmp_path):
    (tmp_path / ".ci").mkdir()
    (tmp_path / DURATIONS).write_text("{}")
    return tmp_path / DURATIONS


def record(directory, *reports):
    command = [sys.executable, "-m", "tests.support.durations", *reports]
    return subprocess.run(command, cwd=directory, env={"PYTHONPATH": ROOT}, capture_output=True, text=True)


def test_each_recorded_or_new_test_runs_in_one_part_with_its_file(run_pytest, durations):
    names = [f"{kind}{number}" for kind in ("recorded", "new") for number in range(6)]
    files = {f"test_{name}": f"{LAB}def test_{name}(): pass\ndef test_{name}_next(): pass" for name in names}
    durations.write_text(json.dumps({f"scenarios tests/test_recorded{n}.py": n for n in range(8)}))
    runs = [passed(run_pytest(files, f"--part={number}")) for number in PARTS]
    assert sorted(name for run in runs for name in run[::2]) == sorted(names)
    for run in runs:
        assert run[1::2] == [f"{name}_next" for name in run[::2]] != []


@pytest.mark.parametrize("recorded", ["{}", '{"scenarios core": 9}'])
def test_core_and_the_tiers_of_make_test_run_in_every_part(run_pytest, durations, recorded):
    files = {
        "test_a": f"{LAB}@pytest.mark.core\ndef test_core(): pass\ndef test_other(): pass",
        "test_b": "def test_unit(): pass\n@pytest.mark.packets\ndef test_packets(): pass",
    }
    durations.write_text(recorded)
    runs = Counter(name for number in PARTS for name in passed(run_pytest(files, f"--part={number}")))
    assert runs == dict.fromkeys(("core", "unit", "packets"), len(PARTS)) | {"other": 1}


@given(st.lists(st.tuples(st.sampled_from(DIVIDED_TIERS), st.integers(0, 2000)), min_size=1, max_size=40))
def test_any_durations_are_divided_completely_and_evenly(files):
    durations = {f"{tier} test_{number}.py": seconds for number, (tier, seconds) in enumerate(files)}
    parts = divide(durations)
    assert sorted(batch for part in parts.values() for batch in part) == sorted(durations)
    times = [estimate(part) for part in parts.values()]
    assert max(times) - min(times) <= max(durations.values())
    assert divide(dict(reversed(durations.items()))) == parts


@pytest.mark.parametrize(
    ("batches", "seconds"),
    [
        ({"kernel a": 60, "kernel b": 60, "cluster c": 20}, 120),
        ({"kernel a": 60, "daemons b": 40, "cluster c": 40}, 70),
        ({"kernel a": 60, "failover b": 10}, 70),
    ],
)
def test_estimate_overlaps_only_different_tiers_other_than_failover(batches, seconds):
    assert estimate(batches) == seconds


@pytest.mark.parametrize("workers", ["-n0", "-n1"])
def test_failed_test_fails_only_its_own_part(run_pytest, durations, workers):
    durations.write_text('{"scenarios tests/test_a.py": 1}')
    files = {"test_a": f"{LAB}def test_a(): assert False"}
    runs = [run_pytest(files, "-pxdist.plugin", workers, f"--part={number}") for number in (1, 2)]
    assert [run.returncode for run in runs] == [pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.OK]


def test_a_part_starts_its_longest_tier_first_and_failover_last(durations, tmp_path):
    durations.write_text('{"failover core": 9, "daemons core": 5, "kernel core": 3}')
    command = ["make", "-nf", ROOT / "Makefile", "test-rest", "PART=1", f"PY={sys.executable}"]
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": ROOT}
    printed = subprocess.check_output(command, cwd=tmp_path, env=environment, text=True)
    tiers = printed.partition("tools/tiers")[2].split()
    assert (tiers[:2], tiers[-1], set(tiers)) == (["daemons", "kernel"], "failover", set(DIVIDED_TIERS))


def test_unreadable_durations_stop_the_run(run_pytest, durations):
    durations.write_text("<<<<<<< HEAD")
    done = run_pytest({"test_a": "def test_a(): pass"}, "--part=1")
    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    assert "cannot read .ci/durations.json" in done.stderr


def test_recording_replaces_only_the_durations_of_files_that_passed(run_pytest, durations, tmp_path):
    bodies = {"passes": "pass", "fails": "assert False", "skips": "pytest.skip()", "absent": "pass"}
    files = {f"test_{name}": f"{LAB}def test_it(): {body}" for name, body in bodies.items()}
    files["test_half"] = f"{LAB}def test_it(): pass\ndef test_left_out(): pass"
    files["test_long"] = "@pytest.mark.soak\ndef test_it(): pass"
    before = {f"scenarios tests/{name}.py": 9999 for name in files}
    durations.write_text(json.dumps(before | {"scenarios tests/test_deleted.py": 1}))
    run_pytest(files, "--junitxml=report.xml", "--ignore=tests/test_absent.py", "-k", "not left_out")
    assert "failed or did not run: scenarios tests/test_fails.py" in record(tmp_path, "report.xml").stdout
    after = read_durations(tmp_path)
    assert after.keys() == before.keys()
    assert [batch for batch in after if after[batch] != 9999] == ["scenarios tests/test_passes.py"]


def test_concurrent_files_share_the_elapsed_time_of_their_tier(durations, tmp_path):
    case = """<testcase time="{}"><properties>
        <property name="batch" value="{}"/><property name="batch_size" value="{}"/>
    </properties></testcase>"""
    cases = case.format(30, "daemons core", 2) * 2 + case.format(40, "daemons test_a.py", 1)
    (tmp_path / "report.xml").write_text(f'<testsuite time="50">{cases}</testsuite>')
    (tmp_path / "test_a.py").touch()
    record(tmp_path, "report.xml")
    assert read_durations(tmp_path) == {"daemons core": 30, "daemons test_a.py": 20}


def test_recorded_parts_fit_their_time():
    durations = read_durations(ROOT)
    missing = [batch for batch in durations if not has_file(batch, ROOT)]
    assert not missing, f"rename or remove these in {DURATIONS}"
    assert {batch.split()[0] for batch in durations} == set(DIVIDED_TIERS)
    assert max(map(estimate, divide(durations).values())) <= MAX_PART_MINUTES * 60


@pytest.mark.parametrize(
    ("text", "part"),
    [*((f"{part}\n", part) for part in PARTS), ("2\r\n", 2), ("", None), (f"{len(PARTS) + 1}\n", None)],
)
def test_ci_runs_make_test_and_the_named_part(tmp_path, text, part):
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    (tmp_path / ".ci/part").write_text(text)
    (tmp_path / "tools").mkdir()
    shutil.copy(ROOT / "tools/tiers", tmp_path / "tools")
    (tmp_path / "tools/setup").symlink_to(shutil.which("true"))
    overrides = "PY = echo\nPART_TIERS = $(OTHER_TIERS)\nlint types:\n\t@true\n"
    (tmp_path / "Makefile").write_text((ROOT / "Makefile").read_text() + overrides)
    done = subprocess.run([tmp_path / ".ci/run"], env={"PATH": os.environ["PATH"]})
    logs = {path.stem: path.read_text() for path in tmp_path.glob(".test-logs/*.log")}
    if part is None:
        assert (done.returncode, logs) == (1, {})
    else:
        assert done.returncode == 0
        assert logs.keys() >= set(TIERS) - {"vm"}
        assert {tier for tier, log in logs.items() if f"--part {part}" in log} == set(DIVIDED_TIERS)


@pytest.fixture(scope="module")
def markers(tmp_path_factory):
    """Return the markers' arguments for each test of the project's files that have soak or core tests."""
    texts = {path: path.read_text() for path in ROOT.glob("tests/**/test_*.py")}
    files = [path for path, text in texts.items() if "mark.soak" in text or "mark.core" in text]
    output = tmp_path_factory.mktemp("markers") / "tests.json"
    subprocess.run([sys.executable, "-c", LIST_MARKERS, output, *files], cwd=ROOT, check=True)
    return json.loads(output.read_text())


def test_each_soak_test_has_a_short_form_that_ci_runs(markers):
    def short_form(test):
        named = markers[test]["soak"]
        return f"{test.partition('::')[0]}::{named[0]}" if named else test.partition("[")[0]

    in_ci = {test.partition("[")[0] for test, marks in markers.items() if not marks.keys() & {"soak", "vm"}}
    soak = [test for test, marks in markers.items() if "soak" in marks]
    assert soak
    assert [test for test in soak if short_form(test) not in in_ci] == []


def test_core_has_an_installation_a_kernel_lab_an_upgrade_and_the_kill_test(markers):
    core = [test for test, marks in markers.items() if "core" in marks and "soak" not in marks]
    assert {test.partition("::")[0] for test in core} == {
        "tests/cluster/test_smoke.py",
        "tests/kernel/test_policies.py",
        "tests/e2e/test_upgrades.py",
        "tests/e2e/test_faults.py",
    }
