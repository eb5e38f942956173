"""A stopping agent deletes the saved Node policies only if no successor will maintain them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from agent.core.nodepolicies import departure
from agent.core.nodepolicies.departure import DAEMON_SET, Departure
from agent.core.nodepolicies.enforcement import TABLE
from agent.core.nodepolicies.saved import FILE, SavedPolicies
from client import kubeconfig
from client.endpoint import Endpoint
from client.errors import ApiError
from client.resources import DAEMON_SETS, PODS, SERVICE_ACCOUNTS
from client.rest import RestClient
from client.sharedwatch import SharedWatch
from lab import apply, pods
from runtime.tasks import Supervisor
from tests.kubernetes.cluster import Cluster
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(600)]

SYSTEM, NAME = "kube-system", "antrea-agent-abcde"
POD, AGENTS = PODS.path(NAME, SYSTEM), DAEMON_SETS.path(DAEMON_SET, SYSTEM)
ROLES = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system"
REFUSALS = {"delete RoleBinding": 403, "older Role": 403, "delete ServiceAccount": 401, "force Pod": 401}
RULES = "  chain input {\n  }\n"


def manifests(*names: str) -> list[dict[str, Any]]:
    return apply.read([Path(__file__).parents[2] / f"deploy/base/{name}.yaml" for name in names])


class Node:
    """An installation, and the part of its agent that saves the policies."""

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self.cluster, self.file = cluster, directory / FILE
        self.saved, self.supervisor = SavedPolicies(directory, TABLE, {}), Supervisor()

    async def create_pod(self, key: str, owner: str = DAEMON_SET) -> None:
        account = "antrea-agent" if key == f"{SYSTEM}/{NAME}" else "default"
        pod = pods.pod(key, node="n1", grace=600, serviceAccountName=account)
        reference = {"apiVersion": "apps/v1", "kind": "DaemonSet", "name": owner, "uid": self.uid}
        pod["metadata"]["ownerReferences"] = [reference]
        path = PODS.path(namespace=pod["metadata"]["namespace"])
        await eventually(lambda: self.cluster.kube.create(path, pod), ignoring=API_ERRORS)

    async def client(self) -> RestClient:
        """Return a client with a new token of the Pod. kube-apiserver caches a used token for 10 s."""
        return RestClient(await kubeconfig.load(str(await self.cluster.account("antrea-agent", pod=NAME))))

    @asynccontextmanager
    async def running(self, owner: str = DAEMON_SET, api: RestClient | None = None) -> AsyncIterator[None]:
        """Stop the agent when the block ends. It asks ``api`` for the DaemonSet, if that is given."""
        await apply.apply_all(self.cluster.kube, manifests("access-agent", "agent"))
        self.uid = (await self.cluster.get(AGENTS))["metadata"]["uid"]
        await self.create_pod(f"{SYSTEM}/{NAME}", owner)
        async with await self.client() as kube, await self.client() as self.api:
            watch = SharedWatch(kube, PODS.path(), "spec.nodeName=n1")
            self.departure = Departure(api or self.api, SYSTEM, NAME, self.saved)
            self.departure.start(self.supervisor, watch)
            self.supervisor.start("pods", watch.run)
            self.supervisor.start("saved", self.saved.loop.run)
            try:
                self.saved.save(lambda: RULES)
                await eventually(self.file.exists)
                await eventually(lambda: kube.get(AGENTS), ignoring=API_ERRORS)
                await self.wait_for_watch()
                yield
            finally:
                await self.supervisor.close()

    async def wait_for_watch(self) -> None:
        """Wait until the agent's watch is open, and has delivered all earlier changes."""
        key, seen = f"{SYSTEM}/marker", self.departure.pods.objects
        await self.create_pod(key)
        await eventually(lambda: key in seen)
        await self.cluster.kube.delete(PODS.path("marker", SYSTEM), {"gracePeriodSeconds": 0})
        await eventually(lambda: key not in seen)

    async def status(self) -> int:
        try:
            return (await self.api.request("GET", AGENTS)).status
        except ApiError as error:
            return error.status

    async def do(self, step: str) -> None:
        kube = self.cluster.kube
        match step:
            case "delete Pod":
                await kube.delete(POD)
            case "force Pod":
                await kube.delete(POD, {"gracePeriodSeconds": 0})
            case "delete a team's Pod":
                await self.create_pod(f"default/{NAME}")
                await kube.delete(PODS.path(NAME, "default"))
            case "delete DaemonSet":
                await kube.delete(AGENTS)
            case "finalize DaemonSet":
                await kube.patch(AGENTS, {"metadata": {"finalizers": ["example.com/wait"]}})
                await kube.delete(AGENTS)
            case "delete RoleBinding":
                await kube.delete(f"{ROLES}/rolebindings/antrea-agent")
            case "delete ServiceAccount":
                await kube.delete(SERVICE_ACCOUNTS.path("antrea-agent", SYSTEM))
            case "older Role":
                rules = (await self.cluster.get(f"{ROLES}/roles/antrea-agent"))["rules"]
                older = [rule for rule in rules if rule["resources"] != ["daemonsets"]]
                await kube.patch(f"{ROLES}/roles/antrea-agent", {"rules": older})
            case _:
                [agents] = manifests("agent")
                container = agents["spec"]["template"]["spec"]["containers"][0]
                container |= {"newer image": {"image": "antrea-py:next"}, "older template": {"env": []}}[step]
                await kube.patch(AGENTS, {"spec": agents["spec"]})
        if step in REFUSALS:
            await eventually(self.status, equals=REFUSALS[step])


@pytest.fixture
def node(cluster: Cluster, tmp_path: Path) -> Node:
    return Node(cluster, tmp_path)


@pytest.fixture
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the API answer in time on a busy machine."""
    monkeypatch.setattr(departure, "TIMEOUT", 60.0)


@pytest.mark.usefixtures("patient")
@pytest.mark.parametrize(
    ("step", "reason"),
    [
        ("delete DaemonSet", "HTTP 404"),
        ("delete RoleBinding", "HTTP 403"),
        ("delete ServiceAccount", "HTTP 401"),
        ("finalize DaemonSet", "is being deleted"),
        ("older Role", "HTTP 403"),
        ("older template", "does not set ANTREA_STATE_DIR"),
    ],
)
async def test_uninstalling_or_rolling_back_deletes_the_file(
    node: Node, step: str, reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    async with node.running():
        await node.do(step)
        await node.do("delete Pod")
    assert not node.file.exists()
    [line] = [each for each in caplog.messages if str(node.file) in each]
    assert reason in line


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param([], id="shutdown"),
        pytest.param(["delete Pod"], id="deleted Pod"),
        pytest.param(["newer image", "delete Pod"], id="upgrade"),
        pytest.param(["delete ServiceAccount"], id="401 without a deletion"),
        pytest.param(["force Pod"], id="401 after a forced deletion"),
        pytest.param(["older Role", "older template"], id="shutdown before the rollback reaches the Node"),
        pytest.param(["older Role", "delete a team's Pod"], id="same name in another Namespace"),
    ],
)
async def test_the_file_stays_without_proof(node: Node, steps: list[str]) -> None:
    async with node.running():
        for step in steps:
            await node.do(step)
    assert node.file.exists()


async def test_the_file_stays_if_another_daemon_set_owns_the_pod(node: Node) -> None:
    async with node.running(owner="antrea-agent-arm"):
        await node.do("older Role")
        await node.do("delete Pod")
    assert node.file.exists()


@pytest.mark.parametrize("failure", [429, 500, 503, "silent", "down"])
async def test_the_file_stays_if_the_api_fails(node: Node, failure: int | str) -> None:
    async def fail(_: web.BaseRequest) -> web.Response:
        if isinstance(failure, int):
            return web.Response(status=failure)
        await stopped.wait()
        return web.Response(status=404)

    stopped = asyncio.Event()
    async with RawTestServer(fail) as server, RestClient(Endpoint(str(server.make_url("")))) as api:
        async with node.running(api=api):
            await node.do("delete Pod")
            if failure == "down":
                await server.close()
        stopped.set()
    assert node.file.exists()


@pytest.mark.usefixtures("patient")
async def test_the_signal_may_arrive_before_the_watch_event(node: Node) -> None:
    async with node.running():
        await node.do("older template")
        closing = asyncio.create_task(node.supervisor.close())
        await node.wait_for_watch()
        assert node.file.exists()
        await node.do("delete Pod")
        await closing
    assert not node.file.exists()
