"""From a SupportBundleCollection to the file on the server: controller and agent with the rights that are
deployed, the Secret as docs/operations/supportbundles.md opens it, and a real SFTP server."""

from __future__ import annotations

import asyncio
import tarfile
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
import yaml

from agent.features.supportbundles import collector as module
from agent.features.supportbundles.collector import Collector
from apiserver.diagnostics import archive
from apiserver.diagnostics.archive import Archive
from apiserver.diagnostics.bundles import SupportBundles
from client.endpoint import Endpoint, bearer, tls_context
from client.resources import SUPPORT_BUNDLE_COLLECTIONS as COLLECTIONS
from client.rest import RestClient
from runtime.backoff import Backoff
from tests.controller.control_plane import ControlPlane
from tests.support.fileserver import FileServer, documented, file_server
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.daemons, pytest.mark.asyncio(loop_scope="module")]

GATES = {"SupportBundleCollection": True}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def plane(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ControlPlane]:
    """Of the Nodes n1 and n2 only the first has an agent in these tests."""
    started = ControlPlane(tmp_path_factory.mktemp("plane"))
    try:
        await started.start_api()
        await started.bootstrap()
        for name in ("n1", "n2"):
            await started.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}})
        await started.create(documented()[0])
        await started.start_controller(featureGates=GATES)
        yield started
    finally:
        await started.end()


class Agent:
    """What it is asked for: since when, each time."""

    def __init__(self, plane: ControlPlane) -> None:
        self._plane = plane
        self.made: list[float] = []

    @asynccontextmanager
    async def running(self, node: str = "n1") -> AsyncIterator[None]:
        account = yaml.safe_load((await self._plane.account("antrea-agent")).read_text())
        token = account["users"][0]["user"]["token"]
        url = f"https://127.0.0.1:{self._plane.controller_port}"

        async def contents(oldest: float) -> archive.Members:
            return {"agentinfo": archive.text(b"{}")}

        bundles = SupportBundles("agent", contents)

        async def make(oldest: float, abandoned: threading.Event) -> Archive:
            self.made.append(oldest)
            return await bundles.make(oldest, abandoned)

        async with RestClient(Endpoint(url, tls_context(insecure=True), headers=bearer(token))) as client:

            async def connect() -> RestClient:
                return client

            task = asyncio.create_task(Collector(node, connect, make).run())
            try:
                yield
                assert not task.done()
            finally:
                task.cancel()
                with suppress(asyncio.CancelledError):
                    await task


@pytest.fixture(autouse=True)
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "Backoff", lambda **_: Backoff(initial=0.1, maximum=0.2))


async def collect(plane: ControlPlane, server: FileServer, name: str, *nodes: str, path: str = "") -> None:
    await plane.create(server.collection(name, path, nodes={"nodeNames": list(nodes)}))


async def says(plane: ControlPlane, name: str, condition: str, status: str = "True") -> dict[str, Any]:
    """The whole status, once the condition is like that."""

    async def look() -> Any:
        found = (await plane.json(COLLECTIONS.path(name))).get("status") or {}
        conditions = {each["type"]: each for each in found.get("conditions", ())}
        return conditions.get(condition, {}).get("status") == status and {**found, "conditions": conditions}

    return dict(await eventually(look, f"{condition} of {name} is {status}", ignoring=API_ERRORS))


async def test_the_secret_is_closed_until_somebody_opens_it(plane: ControlPlane, tmp_path: Path) -> None:
    async with file_server(tmp_path) as server, Agent(plane).running():
        await collect(plane, server, "monday", "n1")
        refused = (await says(plane, "monday", "Started", "False"))["conditions"]["Started"]["message"]
        assert "may not read the Secret kube-system/bundle-server: a Role has to let" in refused
        await plane.create(*documented()[1:3])
        await plane.kube.patch(COLLECTIONS.path("monday"), {"metadata": {"labels": {"try": "now"}}})
        status = await says(plane, "monday", "Completed")
    assert (status["collectedNodes"], status["desiredNodes"]) == (1, 1)
    with tarfile.open(tmp_path / "n1_monday.tar.gz") as bundle:
        assert {"agentinfo", "metrics", "threads"} <= set(bundle.getnames())


async def test_of_an_external_node(plane: ControlPlane, tmp_path: Path) -> None:
    machine = {"metadata": {"name": "vm"}, "spec": {"interfaces": [{"ips": ["192.0.2.9"]}]}}
    await plane.create({"apiVersion": "crd.antrea.io/v1alpha1", "kind": "ExternalNode", **machine})
    async with file_server(tmp_path) as server, Agent(plane).running("default/vm"):
        wanted = server.collection("far", externalNodes={"namespace": "default"})
        del wanted["spec"]["nodes"]
        await plane.create(wanted)
        assert (await says(plane, "far", "Completed"))["collectedNodes"] == 1
    assert tarfile.is_tarfile(tmp_path / "vm_far.tar.gz")


async def test_why_there_is_no_bundle(plane: ControlPlane, tmp_path: Path) -> None:
    async with file_server(tmp_path) as server, Agent(plane).running():
        await collect(plane, server, "nowhere", "n1", path="/none")
        status = await says(plane, "nowhere", "Completed")
    message = status["conditions"]["CollectionFailure"]["message"]
    assert message.startswith('Failed Agent count: 1, "/none/n1_nowhere.tar.gz cannot be written')


async def test_a_server_that_is_away_for_a_moment(plane: ControlPlane, tmp_path: Path) -> None:
    agent = Agent(plane)
    async with file_server(tmp_path) as server:
        pass
    async with agent.running():
        await collect(plane, server, "patient", "n1")
        await eventually(lambda: agent.made, "the agent is at work")
        async with file_server(tmp_path, port=int(server.address.partition(":")[2]), keys=server.keys):
            assert (await says(plane, "patient", "Completed"))["collectedNodes"] == 1


async def test_the_next_controller_is_told_and_asks_for_nothing_twice(
    plane: ControlPlane, tmp_path: Path
) -> None:
    agent = Agent(plane)
    async with file_server(tmp_path) as server, agent.running():
        await collect(plane, server, "long", "n1", "n2")
        await says(plane, "long", "BundleCollected")
        await plane.kill("controller")
        await plane.kube.patch(
            COLLECTIONS.path("long", subresource="status"), {"status": {"collectedNodes": 0}}
        )
        await plane.start_controller(featureGates=GATES)

        async def told() -> bool:
            return (await plane.json(COLLECTIONS.path("long")))["status"]["collectedNodes"] == 1

        await eventually(told, "the new controller knows of the bundle", ignoring=API_ERRORS)
    assert len(agent.made) == 1
