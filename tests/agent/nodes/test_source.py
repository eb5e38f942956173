"""An agent gets Nodes from a real controller, and watches them itself only while none arrive."""

import asyncio
import random
import signal
from contextlib import asynccontextmanager

import msgspec
import pytest

from agent.core.nodes.controller import NodeController
from agent.core.nodes.objects import EXCLUDE_LABEL, LEAVING_TAINT, WIREGUARD_ANNOTATION, decode_node
from agent.core.nodes.source import NodeSource
from agent.core.policies.watch import Watcher
from client.errors import ApiError, ConnectionFailed
from client.resources import NODES
from client.rest import RestClient
from tests.agent.pipeline.nodes import NODE1
from tests.controller.control_plane import running, watching
from tests.support import release
from tests.support.waiting import eventually

pytestmark = pytest.mark.daemons

OWN = NODE1.name


def node(name, number=1):
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name},
        "spec": {"podCIDRs": [f"10.77.{number}.0/24"]},
        "status": {"addresses": [{"type": "InternalIP", "address": f"192.0.2.{number}"}]},
    }


def ready(status, at="2026-01-01T00:00:00Z"):
    return {"status": {"conditions": [{"type": "Ready", "status": status, "lastHeartbeatTime": at}]}}


class Link(RestClient):
    """A client that counts its streams, and whose streams a test can refuse or cut."""

    opened = open = 0
    error = None

    @asynccontextmanager
    async def stream(self, path, **options):
        if self.error:
            raise self.error
        self.opened += 1
        self.open += 1
        try:
            async with asyncio.timeout(None) as self._limit, super().stream(path, **options) as stream:
                yield stream
        except TimeoutError:
            raise ConnectionFailed("the link is cut") from None
        finally:
            self.open -= 1

    def cut(self, error=None):
        self.error = error
        self._limit.reschedule(0)


class RecordingSource(NodeSource):
    def receive(self, update):
        self.received.append((update.complete, len(update.nodes or ())))
        super().receive(update)


class Agent:
    def __init__(self, plane):
        self.plane = plane
        self.kube, self.controller = Link(plane.kube.endpoint), Link(plane.direct.endpoint)
        self.nodes = NodeController(NODE1, None, None, None)
        self.received = []  # for each update from the controller: whether it is complete, and its Nodes

    @asynccontextmanager
    async def running(self):
        async def connect():
            return self.controller

        watcher = Watcher(OWN, connect, lambda _: asyncio.sleep(0))
        watcher.nodes = RecordingSource(self.kube, self.nodes, self.nodes.cluster_size)
        watcher.nodes.received = self.received
        async with self.kube, self.controller, asyncio.TaskGroup() as group:
            tasks = [group.create_task(watcher.run()), group.create_task(watcher.nodes.run())]
            yield self
            for task in tasks:
                task.cancel()

    async def agrees(self, watches):
        """Wait until the agent has this many watches of its own, and knows what the full objects say."""
        items = (await self.plane.json(NODES.path()))["items"]
        expected = {each["metadata"]["name"]: decode_node(msgspec.json.encode(each), OWN) for each in items}
        await eventually(lambda: (self.kube.open, self.nodes.known), equals=(watches, expected))


@pytest.fixture
async def plane(tmp_path):
    async with running(tmp_path) as made:
        await made.create(node(OWN), node("peer", 2))
        yield made


async def test_random_node_changes_reach_the_agent_through_either_source(plane):
    chance = random.Random(55)
    names = {"peer"}

    async def change():
        number = chance.randrange(3, 8)
        if (name := f"n-{number}") not in names:
            await plane.create(node(name, number))
            names.add(name)
        elif chance.random() < 0.3:
            await plane.kube.delete(NODES.path(name))
            names.remove(name)
        name, value = chance.choice([OWN, *sorted(names)]), chance.choice(["a", "b", None])
        patch = chance.choice(
            [
                {"metadata": {"labels": {EXCLUDE_LABEL: value}}},
                {"metadata": {"annotations": {WIREGUARD_ANNOTATION: value, "example.com/note": value}}},
                {"spec": {"unschedulable": bool(value)}},
                {"spec": {"taints": value and [{"key": LEAVING_TAINT, "effect": "NoSchedule"}]}},
                {"status": {"addresses": [{"type": "ExternalIP", "address": f"203.0.113.{number}"}]}},
                ready("True" if value else "Unknown"),
            ]
        )
        await plane.kube.patch(NODES.path(name, subresource="status" if "status" in patch else ""), patch)

    async with Agent(plane).running() as agent:
        # The stream resumes at once, the controller is unreachable, and it has no such stream.
        for error in (None, ConnectionFailed("unreachable"), ApiError.from_body(404, "Not Found", b"", "")):
            await agent.agrees(watches=0)
            agent.controller.cut(error)
            for watches in (int(error is not None), 0):
                for _ in range(15):
                    await change()
                await agent.agrees(watches)
                agent.controller.error = None
        await plane.kube.delete(NODES.path(OWN))
        await agent.agrees(watches=0)


async def test_agent_learns_of_a_new_node_while_its_only_controller_hangs(plane, monkeypatch):
    monkeypatch.setattr("agent.core.policies.heartbeat.SOLE_SILENCE", 1)
    monkeypatch.setattr("agent.core.policies.watch.IDLE", 3600)
    async with Agent(plane).running() as agent:
        await eventually(lambda: agent.received)
        await agent.agrees(watches=0)
        plane.signal("controller", signal.SIGSTOP)
        await plane.create(node("during", 3))
        await agent.agrees(watches=1)
        plane.signal("controller", signal.SIGCONT)
        await plane.create(node("after", 4))
        await agent.agrees(watches=0)


async def test_a_restarted_controller_sends_all_nodes_only_if_they_have_changed(plane, monkeypatch):
    monkeypatch.setattr("agent.core.nodes.source.MIN_WAIT", 3600)
    monkeypatch.setattr("agent.core.nodes.source.STARTUP_WAIT", 3600)
    async with Agent(plane).running() as agent:
        await agent.agrees(watches=0)
        for number, changes in ((3, False), (4, True)):
            await plane.create(node(f"before-{number}", number))  # the digest follows patches
            await agent.agrees(watches=0)
            agent.controller.cut(ConnectionFailed("unreachable"))
            await plane.kill("controller")
            if changes:
                await plane.kube.delete(NODES.path("peer"))
            await plane.start_controller()
            async with watching(plane.direct, "/agentwatch", nodeName=OWN, nodeSummaries="1") as events:
                await events.until(lambda _, body: body["kind"] == "NodeSummaries")
            agent.received.clear()
            agent.controller.endpoint, agent.controller.error = plane.direct.endpoint, None
            await eventually(lambda: agent.received, equals=[(True, 3) if changes else (False, 0)])
            await agent.agrees(watches=0)
        assert agent.kube.opened == 0


async def test_the_stream_carries_only_relevant_changes_and_only_to_nodes_that_ask(plane):
    async with watching(plane.direct, "/agentwatch", nodeName="peer", nodeSummaries="1") as events:
        await events.until(lambda _, body: body["kind"] == "NodeSummaries")
        status = NODES.path(OWN, subresource="status")
        await plane.kube.patch(status, ready("True"))
        await events.until(lambda event, _: event == "MODIFIED")
        await plane.kube.patch(status, ready("True", at="2026-01-01T00:05:00Z"))
        await plane.kube.patch(status, {"status": {"images": [{"names": ["web"]}]}})
        await plane.kube.patch(status, {"metadata": {"annotations": {"example.com/note": "x"}}})
        await plane.kube.delete(NODES.path("peer"))
        _, patch = await events.until(lambda event, _: event == "MODIFIED")
        assert (patch["nodes"], [each["metadata"]["name"] for each in patch["deleted"]]) == ([], ["peer"])

    for query in (
        {"nodeName": OWN},  # an older agent
        {"nodeName": OWN, "nodeSummaries": "2"},  # a newer one
        {"nodeName": f"machines/{OWN}", "nodeSummaries": "1"},  # an external node
    ):
        async with watching(plane.direct, "/agentwatch", **query) as events:
            assert (await events.next())[0] == "BOOKMARK"


async def test_the_controller_withdraws_summaries_that_are_too_large_or_outdated(plane):
    async with Agent(plane).running() as agent:
        await agent.agrees(watches=0)
        for value, watches in (("x" * 70_000, 1), (None, 0)):
            patch = {"metadata": {"annotations": {"node.antrea.io/large": value}}}
            await plane.kube.patch(NODES.path("peer"), patch)
            await agent.agrees(watches)
        assert "Node peer has over 64 KiB" in plane.log("controller")

        before = agent.kube.opened
        await plane.kill("api")
        await eventually(lambda: agent.kube.opened > before, "the agent tries the Kubernetes API")
        await plane.start_api()
        await plane.create(node("new", 3))
        await agent.agrees(watches=0)


@pytest.mark.skipif(release.why_not(release.V0_2_0) is not None, reason=release.NO_HISTORY)
async def test_the_agent_watches_nodes_itself_under_an_older_controller(plane):
    await plane.kill("controller")
    old = str(release.source(release.V0_2_0))
    plane.program = ("-c", f"import sys; sys.path[0] = {old!r}; from controller.main import main; main()")
    await plane.start_controller()
    async with Agent(plane).running() as agent:
        await eventually(lambda: agent.controller.open)
        await plane.create(node("new", 3))
        await agent.agrees(watches=1)
