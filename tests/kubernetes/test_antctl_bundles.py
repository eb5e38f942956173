"""antctl supportbundle on a real cluster: a controller, agents on several Nodes, and one that is gone."""

from __future__ import annotations

import asyncio
import base64
import os
import stat
import subprocess
import tarfile
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
import pytest_asyncio
import yaml

from agent.core.api.server import LocalServer
from apiserver.diagnostics import archive
from apiserver.diagnostics.bundles import SupportBundles
from apiserver.diagnostics.endpoint import SupportBundleEndpoint
from client.resources import AGENT_INFOS, NODES
from tests.controller.control_plane import ControlPlane
from tests.kubernetes.antctl_running import add_node, antctl, with_controller
from tests.kubernetes.cluster import Cluster
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.kubernetes
MODULE = pytest.mark.asyncio(loop_scope="module")

DAEMON_SET = """\
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: antrea-agent, namespace: kube-system, labels: {app: antrea, component: antrea-agent}}
spec:
  selector: {matchLabels: {component: antrea-agent}}
  template:
    metadata: {labels: {component: antrea-agent}}
    spec: {containers: [{name: antrea-agent, image: antrea}]}
"""
NO_CONFIGURATION = (  # this cluster has none
    "clusterinfo: /api/v1/namespaces/kube-system/configmaps/antrea-config: "
    'configmaps "antrea-config" not found\n'
)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def plane(
    shared_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory
) -> AsyncIterator[ControlPlane]:
    async with with_controller(shared_cluster, tmp_path_factory.mktemp("controller")) as plane:
        yield plane


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def agents(
    plane: ControlPlane, shared_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory
) -> AsyncIterator[None]:
    """Agents' APIs on rack-a1, rack-a2 and rack-b1, of which the last is in zone b; rack-x is gone."""
    shared_cluster.kubectl("apply", "-f", "-", input=DAEMON_SET)
    async with AsyncExitStack() as stack:
        for name in ("rack-a1", "rack-a2", "rack-b1", "rack-x"):
            await add_node(shared_cluster, name)
            server = LocalServer(shared_cluster.kube, tmp_path_factory.mktemp(name) / "token")

            async def contents(oldest: float, name: str = name) -> archive.Members:
                return {"agentinfo": archive.text(name.encode())}

            bundles = SupportBundles("agent", contents)
            stack.push_async_callback(bundles.close)
            server.api.register(SupportBundleEndpoint(bundles))
            _, port = await server.listen("127.0.0.1", 0)
            if name == "rack-x":
                await server.close()
            else:
                stack.push_async_callback(server.close)
            info = {
                "nodeRef": {"kind": "Node", "name": name},
                "apiPort": port,
                "apiCABundle": base64.b64encode(server.certificate).decode(),
            }
            path = AGENT_INFOS.path(name)
            await eventually(
                lambda path=path, info=info: shared_cluster.kube.patch(path, info),
                "the controller has made the object",
                ignoring=API_ERRORS,
            )
        await shared_cluster.kube.patch(NODES.path("rack-b1"), {"metadata": {"labels": {"zone": "b"}}})
        yield


async def supportbundle(target: Path, *words: str, who: Path) -> subprocess.CompletedProcess[str]:
    return await asyncio.to_thread(antctl, "supportbundle", "-d", str(target), *words, kubeconfig=who)


def members(path: Path) -> dict[str, bytes]:
    with tarfile.open(path) as opened:
        return {member.name: file.read() for member in opened if (file := opened.extractfile(member))}


@MODULE
async def test_of_controller_and_agents(
    agents: None, plane: ControlPlane, shared_cluster: Cluster, tmp_path: Path
) -> None:
    target = tmp_path / "bundles"
    done = await supportbundle(target, who=shared_cluster.kubeconfig)
    assert (done.returncode, done.stdout) == (0, f"Created bundle under {target}\n")
    assert sorted(os.listdir(target)) == [
        "agent_rack-a1.tar.gz", "agent_rack-a2.tar.gz", "agent_rack-b1.tar.gz", "clusterinfo",
        "controller.tar.gz", "failed_nodes",
    ]  # fmt: skip
    assert members(target / "agent_rack-a2.tar.gz")["agentinfo"] == b"rack-a2"
    assert (target / "failed_nodes").read_text() == "n0\nrack-x\n", "as -f reads it"
    assert "agent of Node n0: AntreaAgentInfo is not ready for Node n0; " in done.stderr
    assert "agent of Node rack-x: " in done.stderr
    assert "connection refused; its Pod's logs: there is no Pod of antrea-agent\n" in done.stderr
    assert stat.S_IMODE(target.stat().st_mode) == 0o700
    assert {stat.S_IMODE(path.stat().st_mode) for path in target.iterdir()} == {0o600}


@MODULE
@pytest.mark.parametrize(
    ("words", "found"),
    [
        (["rack-a*"], {"rack-a1", "rack-a2"}),
        (["rack-[^a]1"], {"rack-b1"}),
        (["rack-a1", "rack-b1"], {"rack-a1", "rack-b1"}),
        (["-l", "zone=b"], {"rack-b1"}),
        (["-f", "FILE"], {"rack-a2", "rack-b1"}),
    ],
)
async def test_of_chosen_nodes(
    words: list[str], found: set[str], agents: None, shared_cluster: Cluster, tmp_path: Path
) -> None:
    (tmp_path / "nodes").write_text("rack-a2\n\nrack-b1\n")
    words = [str(tmp_path / "nodes") if word == "FILE" else word for word in words]
    done = await supportbundle(tmp_path / "out", *words, who=shared_cluster.kubeconfig)
    assert (done.returncode, done.stderr) == (0, NO_CONFIGURATION)
    assert set(os.listdir(tmp_path / "out")) == {f"agent_{name}.tar.gz" for name in found} | {"clusterinfo"}


@MODULE
@pytest.mark.parametrize(
    ("words", "told"),
    [
        (["rack-z*"], "error when creating agent clients: no matched Nodes found to collect agent bundles"),
        (["-f", "/nowhere"], "error when opening node-list-file: open /nowhere: no such file or directory"),
        (["--since", "soon"], 'invalid argument "soon" for "--since" flag: time: invalid duration "soon"'),
        (["rack-x"], "no data was collected: agent of Node rack-x: "),
    ],
)
async def test_what_cannot_be_collected(
    words: list[str], told: str, agents: None, shared_cluster: Cluster, tmp_path: Path
) -> None:
    done = await supportbundle(tmp_path / "out", *words, who=shared_cluster.kubeconfig)
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr.startswith(f"Error: {told}")


@MODULE
async def test_a_node_that_does_not_exist_does_not_keep_the_others_away(
    agents: None, shared_cluster: Cluster, tmp_path: Path
) -> None:
    done = await supportbundle(tmp_path, "rack-a1", "rack-a7", who=shared_cluster.kubeconfig)
    assert done.returncode == 0
    assert "agent of Node rack-a7: there is no such Node\n" in done.stderr
    assert sorted(os.listdir(tmp_path)) == ["agent_rack-a1.tar.gz", "clusterinfo", "failed_nodes"]


@MODULE
async def test_of_the_controller_alone(plane: ControlPlane, shared_cluster: Cluster, tmp_path: Path) -> None:
    account = await shared_cluster.account("antctl")
    done = await supportbundle(tmp_path, "--controller-only", who=account)
    assert (done.returncode, done.stdout) == (0, f"Created bundle under {tmp_path}\n")
    assert done.stderr == NO_CONFIGURATION
    assert sorted(os.listdir(tmp_path)) == ["clusterinfo", "controller.tar.gz"]
    policies = yaml.safe_load(members(tmp_path / "controller.tar.gz")["networkpolicies"])
    assert [item["sourceRef"]["name"] for item in policies["items"]] == ["web"]
    text = (tmp_path / "clusterinfo").read_text()
    titles = [line[1:] for line in text.splitlines() if line.startswith("#")]
    assert titles[:5] == ["pods", "nodes", "deployments", "replicas", "daemonsets"]
    nodes = list(yaml.safe_load_all(text))[1]["items"]
    assert "n0" in {node["metadata"]["name"] for node in nodes}


@MODULE
async def test_in_the_controllers_pod(plane: ControlPlane, tmp_path: Path) -> None:
    pod = {
        "POD_NAME": "antrea-controller-0",
        "ANTREA_API_SERVER": f"https://127.0.0.1:{plane.controller_port}",
        "ANTREA_RUN_DIR": str(plane.run_dir),
        "TMPDIR": str(tmp_path),
    }
    done = antctl("supportbundle", "--since", "1h", pod=pod)
    assert (done.returncode, done.stderr) == (0, "")
    (name,) = os.listdir(tmp_path)
    assert done.stdout == f"Created bundle under {tmp_path / name}\n"
    assert "controllerinfo" in members(tmp_path / name)
    wrong = antctl("supportbundle", "--since", "yesterday", pod=pod)
    assert wrong.returncode == 1
    assert 'invalid argument "yesterday" for "--since" flag' in wrong.stderr


@MODULE
async def test_it_needs_rights(
    agents: None, plane: ControlPlane, shared_cluster: Cluster, tmp_path: Path
) -> None:
    mallory = shared_cluster.user("mallory")
    done = await supportbundle(tmp_path, "--controller-only", who=mallory)
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr.startswith("Error: no data was collected: controller: ")
    assert 'User "mallory" cannot create resource "supportbundles"' in done.stderr
    done = await supportbundle(tmp_path, "rack-a1", who=mallory)
    assert done.returncode == 1
    assert 'User "mallory" cannot list resource "daemonsets"' in done.stderr
    assert os.listdir(tmp_path) == []
