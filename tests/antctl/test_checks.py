"""antctl check: what is concluded from what a Node and the Kubernetes API say, and how it is summed up."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from antctl import main
from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.checks import cluster, gossip
from antctl.checks.results import Results, Unclear
from antctl.errors import CommandError
from antctl.kube import check_namespace
from antctl.kube.check_namespace import Ended
from lab.api.cluster import VERSION
from tests.antctl.server import Answer, FixedServer, write_kubeconfig
from tests.support.patience import stretched


class Node:
    """A playground whose Pods end in one way."""

    def __init__(self, status: int, output: str) -> None:
        self._ended = Ended(status, output)

    def run(self, name: str, command: Sequence[str], mounts: Sequence[str] = (), **spec: Any) -> Ended:
        return self._ended


def outcome(name: str, place: Any = None, session: Any = None) -> str:
    try:
        return f"passed {cluster.checks(session, place)[name]()}".strip()
    except Unclear as reason:
        return f"uncertain {reason}"
    except CommandError as error:
        return f"failed {error}"


@pytest.mark.parametrize(
    ("status", "output", "wanted"),
    [
        (42, "", "passed"),
        (42, "10-antrea.conflist\n99-loopback.conf\n", "passed Antrea's configuration is there already"),
        (42, "10-flannel.conflist\n", "passed 10-antrea.conflist will come before 10-flannel.conflist"),
        (42, "99-loopback.conf\n05-cilium.conflist\n", "uncertain 05-cilium.conflist comes before"),
        (2, "Permission denied", "failed /etc/cni/net.d cannot be read: Permission denied"),
    ],
)
def test_which_plugin_the_container_runtime_takes(status: int, output: str, wanted: str) -> None:
    assert outcome("check-cni-existence", Node(status, output)).startswith(wanted)


@pytest.mark.parametrize(("status", "wanted"), [(0, "passed"), (1, "failed not found; try `modprobe")])
def test_whether_the_kernel_has_open_vswitch(status: int, wanted: str) -> None:
    assert outcome("check-if-openvswitch-is-loadable", Node(status, "not found")).startswith(wanted)


@pytest.mark.parametrize(
    ("version", "nodes", "wanted"),
    [
        ("v1.34.4", [{}], ["passed v1.34.4", "passed"]),
        ("v1.23.0-eks-1", [], ["passed v1.23.0-eks-1", "uncertain there are no control-plane Nodes"]),
        ("v1.22.17", [{}], ["failed Kubernetes v1.22.17 is older than v1.23", "passed"]),
    ],
)
def test_what_the_kubernetes_api_says(
    version: str, nodes: list[Any], wanted: list[str], tmp_path: Path
) -> None:
    def respond(path: str, query: dict[str, str]) -> Answer:
        return 200, json.dumps({"gitVersion": version} if path == "/version" else {"items": nodes}).encode()

    server = FixedServer(respond)
    try:
        kubeconfig = write_kubeconfig(tmp_path / "kubeconfig", server.url)
        session = Session(Mode("controller", False), kubeconfig=str(kubeconfig))
        names = ("check-k8s-version", "check-control-plane-nodes-availability")
        for name, start in zip(names, wanted, strict=True):
            assert outcome(name, session=session).startswith(start)
    finally:
        server.close()


@pytest.mark.parametrize(
    ("names", "wanted"),
    [
        (
            ["registry.example/antrea-py@sha256:12", "registry.example/antrea-py:0.1.0"],
            "registry.example/antrea-py:0.1.0",
        ),
        (["docker.io/library/antrea-py:latest"], "docker.io/library/antrea-py:latest"),
        (
            ["registry.example/antrea-py-exporter:1", "registry.example/antrea-py/web:1"],
            "antrea/toolbox:1.7-0",
        ),
        (None, "antrea/toolbox:1.7-0"),
    ],
)
def test_a_cluster_is_checked_with_an_image_that_its_nodes_have(
    names: list[str] | None, wanted: str, tmp_path: Path
) -> None:
    nodes = [{"status": {}}, {"status": {"images": [{"names": names}]}}]
    server = FixedServer(lambda path, query: (200, json.dumps({"items": nodes}).encode()))
    try:
        kubeconfig = write_kubeconfig(tmp_path / "kubeconfig", server.url)
        assert cluster.image(Session(Mode("controller", False), kubeconfig=str(kubeconfig))) == wanted
    finally:
        server.close()


def test_outcomes_are_summed_up(capsys: pytest.CaptureFixture[str]) -> None:
    def fails() -> str:
        raise CommandError("no answer")

    def unclear() -> str:
        raise Unclear("one Node")

    checks = {"a": lambda: "", "b": fails, "c": unclear}
    with pytest.raises(CommandError, match=r"^1/3 tests failed$"):
        Results("east", "skipped").run(checks)
    assert capsys.readouterr().out.splitlines()[1::2] == [
        "[east] Test a passed",
        "[east] Test b failed: no answer",
        "[east] Test c was skipped: one Node",
    ]
    Results("east", "skipped").run({"a": lambda: ""})
    last = capsys.readouterr().out.splitlines()[-1]
    assert last == "[east] Test finished: 1 tests succeeded, 0 tests failed, 0 tests were skipped"


def test_a_lab_has_antrea_already(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.delenv("POD_NAME", raising=False)
    server = FixedServer(lambda path, query: (200, json.dumps(VERSION).encode()))
    try:
        kubeconfig = write_kubeconfig(tmp_path / "kubeconfig", server.url)
        assert main.run(["antctl", "check", "cluster", "-k", str(kubeconfig)]) == 1
    finally:
        server.close()
    assert "Error: this is a lab" in capsys.readouterr().err
    assert [path for path, _, _ in server.requests] == ["/version"]


class Cluster:
    """An API in which a Namespace can be made and deleted, and no Pod ever ends."""

    def __init__(self, silent: bool = False) -> None:
        self.waited_for = threading.Event()  # a Pod is there, and somebody looks after it
        self.stalled = threading.Event()
        self._silent = silent
        self._end = threading.Event()
        self.server = FixedServer(self._respond)

    def _respond(self, path: str, query: dict[str, str]) -> Answer:
        if path == "/version":
            return 200, b'{"gitVersion": "v1.34.4"}'
        if path.endswith("/pods"):
            return 201, b'{"metadata": {"name": "x"}}'
        if "/pods/" in path:
            self.waited_for.set()
            return 200, b'{"metadata": {}, "status": {"phase": "Pending"}}'
        if self._silent and self._of_the_namespace(path):
            self.stalled.set()
            self._end.wait()
        return 200, b'{"metadata": {"name": "x"}, "items": [{}]}'

    @staticmethod
    def _of_the_namespace(path: str) -> bool:
        return path.startswith("/api/v1/namespaces/") and path.count("/") == 4

    @property
    def deletions(self) -> int:
        return sum(self._of_the_namespace(path) for path, _, _ in self.server.requests)

    def close(self) -> None:
        self._end.set()
        self.server.close()


@pytest.fixture
def unending() -> Iterator[Cluster]:
    cluster = Cluster()
    yield cluster
    cluster.close()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_checks_that_are_ended_leave_no_namespace(
    number: signal.Signals, unending: Cluster, tmp_path: Path
) -> None:
    kubeconfig = write_kubeconfig(tmp_path / "kubeconfig", unending.server.url)
    checks = [sys.executable, "-m", "antctl.main", "check", "cluster", "-k", str(kubeconfig)]
    command = ["env", "--default-signal", *checks]  # tests may run in the background, where SIGINT is ignored
    environment = {**os.environ, "POD_NAME": ""}
    process = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True)
    assert unending.waited_for.wait(60)
    process.send_signal(number)
    printed, _ = process.communicate(timeout=stretched(60))
    assert process.returncode == 128 + number
    assert unending.deletions == 1
    assert "Deleting Namespace antrea-test-" in printed
    assert "still there" not in printed


def test_an_end_does_not_wait_for_an_api_that_is_silent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(check_namespace, "HURRY", 0.2)
    cluster, said = Cluster(silent=True), list[str]()
    try:
        kubeconfig = write_kubeconfig(tmp_path / "kubeconfig", cluster.server.url)
        session = Session(Mode("controller", False), kubeconfig=str(kubeconfig))
        with pytest.raises(KeyboardInterrupt), check_namespace.CheckNamespace(session, "image", said.append):
            raise KeyboardInterrupt
        assert cluster.stalled.wait(stretched(30))  # the server may read the request after the timeout
    finally:
        cluster.close()
    assert cluster.deletions == 1
    assert "is still there: " in said[-1]


def test_the_namespace_goes_when_nobody_reads_what_is_said(unending: Cluster, tmp_path: Path) -> None:
    def say(text: str) -> None:
        if text.startswith("Deleting"):
            raise BrokenPipeError

    kubeconfig = write_kubeconfig(tmp_path / "kubeconfig", unending.server.url)
    session = Session(Mode("controller", False), kubeconfig=str(kubeconfig))
    with pytest.raises(KeyboardInterrupt), check_namespace.CheckNamespace(session, "image", say):
        raise KeyboardInterrupt
    assert unending.deletions == 1


@pytest.mark.parametrize(
    ("data", "config", "outcome", "told"),
    [
        ({"keys": "a2V5"}, "apiPort: 10350", "passed", ""),
        ({"keys": "a2V5"}, None, "passed", "the configuration cannot be read"),
        (
            {"keys": "a2V5"},
            "memberlist: {gossipVerifyOutgoing: true, gossipVerifyIncoming: false}",
            "passed",
            "gossipVerifyIncoming should be on",
        ),
        ({}, "", "failed", "has no keys"),
        (None, "", "failed", "the key of the gossip between agents cannot be read"),
    ],
)
def test_agents_need_a_key_for_gossip(
    data: dict[str, str] | None, config: str | None, outcome: str, told: str, tmp_path: Path
) -> None:
    def respond(path: str, query: dict[str, str]) -> Answer:
        if path == "/api/v1/namespaces/kube-system/secrets/antrea-memberlist-keys" and data is not None:
            return 200, json.dumps({"data": data}).encode()
        if path == "/api/v1/namespaces/kube-system/configmaps/antrea-config" and config is not None:
            return 200, json.dumps({"data": {"antrea-agent.conf": config}}).encode()
        return 404, b"{}"

    server = FixedServer(respond)
    try:
        kubeconfig = write_kubeconfig(tmp_path / "kubeconfig", server.url)
        session = Session(Mode("controller", False), kubeconfig=str(kubeconfig))
        if outcome == "failed":
            with pytest.raises(CommandError, match=told):
                gossip.check(session, "kube-system")
        else:
            assert gossip.check(session, "kube-system").startswith(told)
    finally:
        server.close()
