"""A failed `up` removes the labs that it created and no others, and keeps their logs."""

from __future__ import annotations

import json
import re
import secrets
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from click.testing import CliRunner

from lab import apply, inventory, membership, processes
from lab.cli import main
from lab.clusterset import ClusterSet
from lab.directory import LabFacts, labs, new_token
from lab.errors import LabError
from lab.failed_start import removed_on_failure
from lab.handle import Lab
from lab.nodes import netns, ovs
from lab.pods import pod
from runtime.interrupts import ending_in_order
from tests.lab.api.process import LabApi
from tests.multicluster.clusters import client_of
from tests.support.lab import command
from tests.support.waiting import eventually, wait_until


@pytest.fixture
def lab(monkeypatch: pytest.MonkeyPatch) -> Iterator[Lab]:
    """An unstarted lab in its own base directory. The paths in tmp_path are too long for sockets."""
    with TemporaryDirectory() as base:
        monkeypatch.setenv("ANTREA_LAB_HOME", base)
        monkeypatch.setenv("ANTREA_LAB", name := f"fail-{secrets.token_hex(2)}")
        yield Lab(name)
        for directory in labs(Path(base)):
            Lab(directory.name, Path(base)).down()


def assert_removed(lab: Lab) -> None:
    assert not lab.directory.path.exists()
    assert not list(netns.path_of(lab.name).parent.glob(f"{lab.name}-*"))
    assert str(lab.directory.path) not in subprocess.check_output(["ps", "-eww", "-o", "args"], text=True)


def assert_only_logs_remain(lab: Lab, output: str) -> None:
    """Also check that every path in the output exists."""
    base = lab.directory.path.parent
    assert {path.suffix for path in base.iterdir()} == {".failed"}
    assert {path.suffix for path in base.rglob("*") if path.is_file()} == {".log"}
    assert_removed(lab)
    paths = re.findall(rf"{base}/[\w./-]*\w", output)
    assert paths
    assert [path for path in paths if not Path(path).exists()] == []


def break_module(name: str, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the import of a module fail in the processes that start afterwards."""
    (directory / f"{name}.py").write_text(f"raise ModuleNotFoundError('{name} is broken')")
    monkeypatch.setenv("PYTHONPATH", str(directory))


def test_error_names_the_kept_log_when_the_supervisor_exits(lab: Lab, tmp_path: Path, monkeypatch) -> None:
    break_module("asyncio", tmp_path, monkeypatch)
    for _ in range(2):  # the kept logs do not block the name
        with pytest.raises(LabError, match="supervisor did not start") as failure:
            lab.up(0)
        assert_only_logs_remain(lab, str(failure.value))
        assert "asyncio is broken" in Path(str(failure.value).split()[-1]).read_text()
        assert "asyncio is broken" in failure.value.__notes__[0]


def test_failure_spares_a_lab_that_another_caller_created(lab: Lab) -> None:
    lab.directory.create(LabFacts(lab.name, new_token()))
    with pytest.raises(LabError), removed_on_failure([lab.directory], new_token(), print):
        raise LabError("the name is taken")
    assert lab.directory.exists


def test_second_up_spares_a_lab_whose_supervisor_does_not_listen_yet(lab: Lab) -> None:
    lab.directory.create(facts := LabFacts(lab.name, new_token(), with_nodes=False))
    words = [sys.executable, "-m", "lab.supervisor", lab.directory.path, "0"]
    with subprocess.Popen(words, env={processes.TOKEN_VARIABLE: facts.token}) as supervisor:
        try:
            wait_until(lambda: processes.carries(supervisor.pid, facts.token))
            supervisor.send_signal(signal.SIGSTOP)
            assert "is up already" in CliRunner().invoke(main, "up --nodes 0").output
            assert (lab.directory.facts().token, supervisor.poll()) == (facts.token, None)
        finally:
            supervisor.kill()


@pytest.mark.daemons
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_signal_during_up_removes_the_lab(lab: Lab, number: int) -> None:
    # Tests that run in the background inherit ignored signals.
    words = ["env", "--default-signal", command("antrea-lab"), "up", "--nodes", "0"]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as starting:
        starting.stderr.readline()
        starting.send_signal(number)
        export, output = starting.communicate()
    assert (starting.returncode, export) == (128 + number, f"export KUBECONFIG={lab.kubeconfig}\n")
    assert_only_logs_remain(lab, output)


def test_signal_during_the_removal_does_not_stop_it(lab: Lab) -> None:
    lab.directory.create(facts := LabFacts(lab.name, new_token()))
    script = "trap 'kill $PPID; exit' TERM; echo; read line"  # signals this test when the removal stops it
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(
        ["sh", "-c", script], env={processes.TOKEN_VARIABLE: facts.token}, **pipes
    ) as child:
        child.stdout.readline()
        with (
            ending_in_order(),
            pytest.raises(LabError),
            removed_on_failure([lab.directory], facts.token, print),
        ):
            raise LabError("the start failed")
    assert not lab.directory.path.exists()


@pytest.mark.lab
@pytest.mark.parametrize("limit", ["nr_inodes=1", "nr_inodes=40", "size=4k", "size=100k"])
def test_full_disk_is_named_and_the_lab_is_removed(lab: Lab, limit: str) -> None:
    base = lab.directory.path.parent
    subprocess.run(["mount", "-t", "tmpfs", "-o", limit, "tmpfs", base], check=True)
    try:
        done = CliRunner().invoke(main, "up --nodes 1")
        assert (done.exit_code, f"{base} is full" in done.stderr) == (1, True), done.stderr
        assert_removed(lab)
    finally:
        subprocess.run(["umount", "--lazy", base], check=True)


@pytest.mark.daemons
def test_rejected_manifest_removes_the_lab(lab: Lab, tmp_path: Path) -> None:
    (tmp_path / "pod.json").write_text(json.dumps(pod("absent/web")))
    done = CliRunner().invoke(main, f"up --nodes 0 -f {tmp_path}/pod.json")
    assert (done.exit_code, '"absent" not found' in done.stderr) == (1, True), done.stderr
    assert_only_logs_remain(lab, done.stderr)


@pytest.mark.daemons
async def test_timeout_for_a_pod_quotes_its_warning_event(lab: Lab, tmp_path: Path) -> None:
    """After a failed `up -f`, no API is left for `kubectl describe pod`."""
    lab.directory.create(LabFacts(lab.name, new_token()))
    api = LabApi(tmp_path, [])
    api.start()
    try:
        async with client_of(api) as client:
            await apply.apply_all(client, [pod("default/web")])
            await eventually(lambda: inventory.pod_warnings(client))
            with pytest.raises(LabError, match=r"default/web \(.*nodes.* available"):
                await lab.wait_pods_ready(client, timeout=0)
    finally:
        api.stop()


@pytest.mark.lab
def test_one_message_names_all_missing_packages(lab: Lab, tmp_path: Path, monkeypatch) -> None:
    with monkeypatch.context() as patch, pytest.raises(LabError) as raised:
        patch.setattr(ovs, "SBIN", str(tmp_path))
        patch.setenv("PATH", str(tmp_path))
        lab.up()
    assert "apt-get install iproute2 util-linux ethtool nftables openvswitch-switch" in str(raised.value)
    assert not lab.directory.path.exists()


@pytest.mark.lab
def test_missing_cel_library_removes_the_nodes_and_names_the_remedy(
    lab: Lab, tmp_path: Path, monkeypatch
) -> None:
    break_module("cel_expr_python", tmp_path, monkeypatch)
    done = CliRunner().invoke(main, "up --nodes 1")
    assert (done.exit_code, "pip install 'antrea-py[lab]'" in done.stderr) == (1, True), done.stderr
    assert_only_logs_remain(lab, done.stderr)


@pytest.mark.lab
def test_failed_join_removes_every_cluster(lab: Lab, monkeypatch) -> None:
    monkeypatch.setattr(membership, "CLUSTERSET_ID", "Not_A_Name")
    with pytest.raises(LabError, match="could not join") as failure:
        ClusterSet(lab.name).up(2, nodes=1)
    assert_only_logs_remain(lab, str(failure.value))
