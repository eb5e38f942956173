"""What is collected of a process that does not answer: its Pod's logs, as the Kubernetes API gives them."""

from __future__ import annotations

import json
import os
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.supportbundle import podlogs
from tests.antctl.server import Answer, FixedServer, status, write_kubeconfig

POD = {
    "metadata": {"namespace": "kube-system", "name": "antrea-agent-x"},
    "spec": {
        "initContainers": [{"name": "install-cni"}],
        "containers": [{"name": "antrea-agent"}, {"name": "antrea-ovs"}],
    },
}


@pytest.fixture
def pods() -> list[dict[str, Any]]:
    return [POD]


@pytest.fixture
def server(pods: list[dict[str, Any]]) -> Iterator[FixedServer]:
    """antrea-ovs has not started."""

    def respond(path: str, query: dict[str, str]) -> Answer | None:
        if path == "/api/v1/pods":
            return 200, json.dumps({"items": pods}).encode()
        if path == "/api/v1/namespaces/kube-system/pods/antrea-agent-x/log":
            container = query["container"]
            return (
                status(400, "is waiting to start") if container == "antrea-ovs" else (200, container.encode())
            )
        if path == "/apis/crd.antrea.io/v1beta1/antreaagentinfos/n1":
            return 200, b'{"version":"v2.7.0"}'
        return None

    server = FixedServer(respond)
    yield server
    server.close()


@pytest.fixture
def session(server: FixedServer, tmp_path: Path) -> Session:
    path = write_kubeconfig(tmp_path / "kubeconfig", server.url)
    return Session(Mode("controller", False), kubeconfig=str(path))


def test_the_logs_of_all_containers_and_what_the_agent_has_reported(
    session: Session, server: FixedServer, tmp_path: Path
) -> None:
    podlogs.collect(session, tmp_path / "agent.tar.gz", "1m30s", "n1")
    with tarfile.open(tmp_path / "agent.tar.gz") as opened:
        found = {member.name: file.read() for member in opened if (file := opened.extractfile(member))}
    assert found == {
        "logs/install-cni/antrea-agent-x.install-cni.log": b"install-cni",
        "logs/agent/antrea-agent-x.antrea-agent.log": b"antrea-agent",
        "agentinfo": b"version: v2.7.0\n",
    }
    queries = [query for _, query, _ in server.requests]
    assert queries[0] == {
        "labelSelector": "app=antrea,component=antrea-agent", "fieldSelector": "spec.nodeName=n1",
    }  # fmt: skip
    assert queries[1] == {"container": "install-cni", "sinceSeconds": "90"}


@pytest.mark.parametrize(
    ("pods", "told"),
    [
        ([], "there is no Pod of antrea-agent"),
        ([{**POD, "spec": {"containers": [{"name": "antrea-ovs"}]}}], "antrea-ovs: is waiting to start"),
    ],
)
def test_without_any_log_there_is_no_archive(session: Session, told: str, tmp_path: Path) -> None:
    with pytest.raises(CommandError, match=told):
        podlogs.collect(session, tmp_path / "agent.tar.gz", node="n1")
    assert os.listdir(tmp_path) == ["kubeconfig"]
