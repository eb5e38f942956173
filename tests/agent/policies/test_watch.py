"""Following a controller over real HTTP: one stream, separate streams, and everything that can end them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec
import pytest
from aiohttp import web

from agent.core.interfaces import InterfaceStore
from agent.core.policies.controller import PolicyController
from agent.core.policies.objects import Kind
from agent.core.policies.readiness import Readiness
from agent.core.policies.reconcile import Realization
from agent.core.policies.report import Reporter
from agent.core.policies.stream import Item
from agent.core.policies.watch import Watcher
from apis import envelope
from apis.controlplane import v1beta2_pb2 as pb
from apis.controlplane.reports import PATH, PolicyReport
from client.endpoint import Endpoint
from client.rest import RestClient
from runtime.loopclock import loop_time
from runtime.tasks import Supervisor
from tests.agent.policies.support import (
    Datapath,
    added,
    bookmark,
    deleted,
    error,
    frame,
    group_message,
    marker,
    patch_message,
    pod_interface,
    policy_message,
)
from tests.support.virtualtime import sleep_until
from tests.support.waiting import eventually

AG, ATG, NP = Kind.ADDRESS_GROUP, Kind.APPLIED_TO_GROUP, Kind.NETWORK_POLICY
EG = Kind.EGRESS_GROUP
PROTOBUF = "application/vnd.kubernetes.protobuf;stream=watch"
STATUS = "/apis/controlplane.antrea.io/v1beta2/networkpolicies/"


class FakeController:
    """Serves what a test puts on its streams. A script is a list of chunks; None ends the response."""

    def __init__(self, *, multiplexed: bool = True) -> None:
        self.multiplexed = multiplexed
        self.requests: list[tuple[str, dict[str, str]]] = []
        self.request_times: list[float] = []
        self.reports: list[pb.NetworkPolicyStatus] = []
        self.takes_lists = False  # of reports
        self.lists: list[list[PolicyReport]] = []
        self.unknown = 404  # how a controller answers that does not know the multiplexed watch
        self.refused: set[str] = set()
        self.answers: list[int] = []  # statuses with which the next watches are refused
        self.first: dict[str, list[bytes]] = {}  # what a new watch on a path begins with
        self.open: dict[str, list[asyncio.Queue[bytes | None]]] = {}
        self.app = web.Application()
        self.app.router.add_route("*", "/{tail:.*}", self.handle)
        self.runner: web.AppRunner | None = None
        self.port = 0

    async def start(self) -> None:
        self.runner = web.AppRunner(self.app, handler_cancellation=True, shutdown_timeout=0.1)
        await self.runner.setup()
        site = web.TCPSite(self.runner, "127.0.0.1", self.port, reuse_address=True)
        await site.start()
        self.port = site._server.sockets[0].getsockname()[1]  # type: ignore[union-attr]

    async def stop(self) -> None:
        for path in list(self.open):
            self.send(path, None)
        if self.runner is not None:
            await self.runner.cleanup()

    async def handle(self, request: web.Request) -> web.StreamResponse:
        if request.method == "POST" and request.path.startswith(STATUS):
            body = envelope.unwrap(await request.read())
            assert body.kind == "NetworkPolicyStatus"
            self.reports.append(pb.NetworkPolicyStatus.FromString(body.raw))
            return web.Response(status=201, text="{}")
        if request.path == PATH:
            if not self.takes_lists:
                return web.Response(status=self.unknown, text='{"paths":[]}')
            self.lists.append(msgspec.json.decode(await request.read(), type=list[PolicyReport]))
            return web.Response(status=204)
        self.requests.append((request.path, dict(request.query)))
        self.request_times.append(loop_time())
        if request.path in self.refused or (request.path == MUX and not self.multiplexed):
            return web.Response(status=self.unknown, text='{"paths":[]}')
        if self.answers:
            return web.Response(status=self.answers.pop(0), text="refused")
        queue: asyncio.Queue[bytes | None] = asyncio.Queue()
        if "resourceVersion" not in request.query:
            for chunk in self.first.get(request.path, []):
                queue.put_nowait(chunk)
        self.open.setdefault(request.path, []).append(queue)
        response = web.StreamResponse(headers={"Content-Type": PROTOBUF})
        await response.prepare(request)
        try:
            while (chunk := await queue.get()) is not None:
                await response.write(chunk)
        finally:
            self.open[request.path].remove(queue)
        return response

    def send(self, path: str, *chunks: bytes | None) -> None:
        for queue in self.open.get(path, []):
            for chunk in chunks:
                queue.put_nowait(chunk)


class Agent:
    """A policy controller on a fake datapath, following the fake controller."""

    def __init__(self, server: FakeController, directory: Path) -> None:
        self.datapath = Datapath()
        self.interfaces = InterfaceStore([pod_interface("ns", "a", 1, "10.0.0.1")])
        self.client = RestClient(Endpoint(f"http://127.0.0.1:{server.port}"))
        self.policies = PolicyController(
            node="n1",
            directory=directory,
            connect=self.connect,
            flows=self.datapath,
            commit=self.datapath.commit,
            interfaces=self.interfaces,
            families=frozenset({4}),
        )
        self.supervisor = Supervisor()

    async def connect(self) -> RestClient:
        return self.client

    async def start(self) -> None:
        await self.policies.restore()
        self.policies.start(self.supervisor)
        self.policies.start_reconciling(self.supervisor)

    async def stop(self) -> None:
        await self.supervisor.close()
        await self.client.close()

    @property
    def names(self) -> set[str]:
        return {rule.policy.name.removesuffix("-source") for rule in self.datapath.committed.values()}


@pytest.fixture
async def server() -> AsyncIterator[FakeController]:
    made = FakeController()
    await made.start()
    yield made
    await made.stop()


@pytest.fixture
async def agent(server: FakeController, tmp_path: Path) -> AsyncIterator[Agent]:
    made = Agent(server, tmp_path)
    yield made
    await made.stop()


@pytest.fixture
def no_jitter(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("random.random", lambda: 0.0)


PEER = {"pod": ("ns", "b"), "ips": ["10.0.0.2"]}
TARGET = {"pod": ("ns", "a")}
MUX = "/agentwatch"
SOLE_QUERY = {"nodeName": "n1", "checkpoints": "1", "beats": "1", "beatFactor": "5"}


def policy(name: str, **more: object) -> bytes:
    return added(NP, policy_message(name, [{"direction": "In", "groups": ["g"]}], ["t"], **more))  # type: ignore[arg-type]


def groups() -> bytes:
    return added(AG, group_message(AG, "g", [PEER])) + added(ATG, group_message(ATG, "t", [TARGET]))


async def test_the_state_is_programmed_and_reported(server: FakeController, agent: Agent) -> None:
    server.first[MUX] = [groups() + policy("p1") + policy("p2", generation=7) + bookmark("100")]
    await agent.start()
    await eventually(lambda: len(server.reports) == 2)
    assert agent.names == {"p1", "p2"}
    assert agent.datapath.commits == 1  # the whole snapshot is one commit
    assert server.requests == [(MUX, SOLE_QUERY)]
    by_name = {report.metadata.name: report for report in server.reports}
    assert [(n.nodeName, n.generation, n.realizationFailure) for n in by_name["p2"].nodes] == [
        ("n1", 7, False)
    ]


async def test_a_large_patch_keeps_its_place_among_the_events(server: FakeController, agent: Agent) -> None:
    server.first[MUX] = [groups() + bookmark("100")]
    await agent.start()
    await eventually(lambda: agent.policies.synced.is_set() and server.open.get(MUX))
    ((name, before),) = agent.policies.cache.address_groups.items()
    many = [{"pod": ("ns", f"pod-{at}"), "ips": [f"10.9.{at // 256}.{at % 256}"]} for at in range(2000)]
    patches = (patch_message(name, many), patch_message(name, removed=many[:1]))
    server.send(MUX, b"".join(frame("MODIFIED", "AddressGroupPatch", each) for each in patches) + policy("p"))
    await eventually(lambda: agent.names)
    (rule,) = agent.datapath.committed.values()
    assert len(rule.sources) == len(before.members) + 1999


async def test_events_that_come_together_are_one_commit(server: FakeController, agent: Agent) -> None:
    server.first[MUX] = [groups() + bookmark("100")]
    await agent.start()
    await eventually(lambda: agent.policies.synced.is_set())
    await eventually(lambda: server.open.get(MUX))
    commits = agent.datapath.commits
    server.send(MUX, b"".join(policy(f"p{number}") for number in range(50)))
    await eventually(lambda: len(agent.names) == 50)
    assert agent.datapath.commits - commits <= 2


async def test_a_group_patch_touches_the_rules_that_use_the_group_only(
    server: FakeController, agent: Agent
) -> None:
    other = added(NP, policy_message("p2", [{"direction": "In", "blocks": [("10.9.0.0/16", [])]}], ["t"]))
    server.first[MUX] = [groups() + policy("p1") + other + bookmark("100")]
    await agent.start()
    await eventually(lambda: len(agent.names) == 2)
    operations = agent.datapath.operations
    server.send(
        MUX, frame("MODIFIED", "AddressGroupPatch", patch_message("g", [{**PEER, "ips": ["10.0.0.3"]}]))
    )
    await eventually(lambda: agent.datapath.operations > operations)
    await asyncio.sleep(0.05)
    assert agent.datapath.operations == operations + 1


@pytest.mark.usefixtures("virtual_time", "no_jitter")
async def test_watch_resumes_from_the_last_version_when_the_stream_ends(
    server: FakeController, agent: Agent
) -> None:
    server.first[MUX] = [groups() + policy("p1") + bookmark("100")]
    await agent.start()
    await eventually(lambda: agent.names == {"p1"})
    await sleep_until(1)
    server.send(MUX, policy("p2", version="101"), None)
    await eventually(lambda: len(server.requests) == 2)
    assert server.request_times == pytest.approx([0, 1.1])
    assert server.requests[1] == (MUX, SOLE_QUERY | {"resourceVersion": "101"})
    await eventually(lambda: server.open.get(MUX))
    server.send(MUX, deleted(NP, "p1", "102"))
    await eventually(lambda: agent.names == {"p2"})


@pytest.mark.parametrize(
    "trouble",
    [
        pytest.param(error(410, "gone"), id="an ERROR event 410"),
        pytest.param(b"\xff\xff\xff\xff garbage", id="bytes that are no frame"),
        pytest.param(
            frame("MODIFIED", "AddressGroupPatch", patch_message("unknown")),
            id="a patch for an unknown group",
        ),
    ],
)
@pytest.mark.usefixtures("virtual_time", "no_jitter")
async def test_watch_requests_the_full_state_after_a_stream_error(
    server: FakeController, agent: Agent, trouble: bytes
) -> None:
    server.first[MUX] = [groups() + policy("p1") + bookmark("100")]
    await agent.start()
    await eventually(lambda: agent.names == {"p1"})
    server.first[MUX] = [groups() + policy("p2") + bookmark("200")]
    await sleep_until(1)
    server.send(MUX, trouble)
    await eventually(lambda: agent.names == {"p2"})
    assert server.request_times == pytest.approx([0, 1.1])
    assert server.requests[-1] == (MUX, SOLE_QUERY)


@pytest.mark.usefixtures("virtual_time", "no_jitter")
async def test_watch_requests_the_full_state_after_a_410_response(
    server: FakeController, agent: Agent
) -> None:
    server.first[MUX] = [groups() + policy("p1") + bookmark("100")]
    await agent.start()
    await eventually(lambda: agent.names == {"p1"})
    server.answers = [410]
    await sleep_until(1)
    server.send(MUX, None)
    await eventually(lambda: len(server.requests) == 3)
    assert server.request_times == pytest.approx([0, 1.1, 1.3])
    assert ["resourceVersion" in query for _, query in server.requests] == [False, True, False]


@pytest.mark.usefixtures("virtual_time", "no_jitter")
async def test_agent_keeps_its_policies_and_version_after_server_errors(
    server: FakeController, agent: Agent
) -> None:
    server.first[MUX] = [groups() + policy("p1") + bookmark("100")]
    await agent.start()
    await eventually(lambda: agent.names == {"p1"})
    server.answers = [503, 500]
    await sleep_until(1)
    server.send(MUX, None)
    await eventually(lambda: len(server.requests) == 4)
    assert server.request_times == pytest.approx([0, 1.1, 1.3, 1.7])
    assert server.requests[-1][1].get("resourceVersion") == "100"
    assert agent.names == {"p1"}


@pytest.mark.usefixtures("virtual_time", "no_jitter")
@pytest.mark.parametrize("path", [MUX, "/apis/controlplane.antrea.io/v1beta2/addressgroups"])
async def test_reconnect_delay_doubles_up_to_5_seconds_and_resets_after_a_stable_stream(
    server: FakeController, agent: Agent, path: str
) -> None:
    server.multiplexed = path == MUX
    await agent.start()
    await sleep_until(0.05)
    delays = []
    for lifetime in [4.9] * 8 + [5.1]:
        await sleep_until(server.request_times[-1] + lifetime)
        ended = loop_time()
        server.request_times.clear()
        server.send(path, None)
        (reopened,) = await eventually(lambda: server.request_times)
        delays.append(reopened - ended)
    assert delays == pytest.approx([0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 5, 5, 0.1])


@pytest.mark.usefixtures("virtual_time", "no_jitter")
async def test_datapath_is_unchanged_when_the_controller_restarts_with_the_same_state(
    server: FakeController, agent: Agent
) -> None:
    server.first[MUX] = [groups() + policy("p1") + bookmark("100")]
    await agent.start()
    await eventually(lambda: len(server.reports) == 1)
    operations = agent.datapath.operations
    await sleep_until(1)
    await server.stop()
    await eventually(lambda: not agent.policies.connected, interval=0.005)
    server.first[MUX] = [groups() + policy("p1", version="9") + bookmark("900")]
    server.answers = [410]
    await sleep_until(2)  # connections are refused at 1.1, 1.3 and 1.7 s
    await server.start()
    # The new process does not know what this node has realized: it is told again.
    await eventually(lambda: len(server.reports) == 2)
    assert server.request_times == pytest.approx([0, 2.5, 4.1])
    assert agent.datapath.operations == operations


async def test_egress_groups_come_the_same_way(server: FakeController, agent: Agent, tmp_path: Path) -> None:
    seen: list[dict[str, frozenset[tuple[str, str]]]] = []
    agent.policies.on_egress_groups(lambda: seen.append(dict(agent.policies.egress_groups)))
    server.first[MUX] = [added(EG, group_message(EG, "out", [TARGET])) + bookmark("100")]
    await agent.start()
    await eventually(lambda: seen)
    assert seen == [{"out": {("ns", "a")}}]

    patch = patch_message("out", [{"pod": ("ns", "b")}], [TARGET])
    server.send(MUX, frame("MODIFIED", "EgressGroupPatch", patch))
    await eventually(lambda: len(seen) == 2)
    assert seen[1] == {"out": {("ns", "b")}}

    again = Agent(server, tmp_path)
    await again.policies.restore()
    assert again.policies.egress_groups == seen[1], "the disk has them for the next process"
    await again.stop()

    server.send(MUX, deleted(EG, "out"))
    await eventually(lambda: len(seen) == 3)
    assert seen[2] == {}


async def test_a_controller_that_refuses_egress_groups_is_followed_for_its_policies(
    server: FakeController, agent: Agent
) -> None:
    server.multiplexed = False
    base = "/apis/controlplane.antrea.io/v1beta2"
    server.refused = {f"{base}/egressgroups"}
    server.first = {
        f"{base}/networkpolicies": [policy("p1") + bookmark("3", NP)],
        f"{base}/appliedtogroups": [added(ATG, group_message(ATG, "t", [TARGET])) + bookmark("1", ATG)],
        f"{base}/addressgroups": [added(AG, group_message(AG, "g", [PEER])) + bookmark("1", AG)],
    }
    await agent.start()
    await eventually(lambda: agent.names == {"p1"})
    await eventually(lambda: agent.policies.synced.is_set())
    assert agent.policies.connected
    assert len(server.requests) == 1 + len(Kind), "no watch was opened again"


async def test_upstreams_controller_is_followed_by_a_watch_for_each_kind(
    server: FakeController, agent: Agent
) -> None:
    server.multiplexed = False
    base = "/apis/controlplane.antrea.io/v1beta2"
    server.first = {
        f"{base}/networkpolicies": [policy("p1") + bookmark("3", NP)],
        f"{base}/appliedtogroups": [added(ATG, group_message(ATG, "t", [TARGET])) + bookmark("1", ATG)],
        f"{base}/addressgroups": [],
    }
    await agent.start()
    await eventually(lambda: len(server.requests) == 5, interval=0.005)
    assert {(path, query.get("fieldSelector")) for path, query in server.requests[1:]} == {
        (f"{base}/{kind.value}", "nodeName=n1") for kind in Kind
    }
    await eventually(lambda: "p1" in agent.policies.cache.policies)
    await asyncio.sleep(0.05)
    # Effective, but its address group is still on its way: it waits.
    assert not agent.datapath.committed
    assert not agent.policies.synced.is_set()
    await eventually(lambda: server.open.get(f"{base}/addressgroups"))
    server.send(f"{base}/addressgroups", added(AG, group_message(AG, "g", [PEER])) + bookmark("1", AG))
    await eventually(lambda: agent.names == {"p1"})
    await eventually(lambda: agent.policies.synced.is_set())
    # One of them ends and comes back, with nothing lost.
    server.first[f"{base}/addressgroups"] = [added(AG, group_message(AG, "g", [PEER])) + bookmark("2", AG)]
    server.send(f"{base}/addressgroups", None)
    await eventually(
        lambda: [path for path, _ in server.requests].count(f"{base}/addressgroups") == 2, interval=0.005
    )
    assert agent.names == {"p1"}
    assert not server.reports  # upstream would take them for reports on Antrea policies


async def test_an_edited_policy_keeps_its_old_rules_until_the_new_ones_have_all_they_need(
    server: FakeController, agent: Agent
) -> None:
    """Between separate watches the policy may come before its groups: no moment without isolation."""
    server.first[MUX] = [groups() + policy("p1") + bookmark("100")]
    await agent.start()
    await eventually(lambda: agent.names == {"p1"} and server.reports)
    (before,) = agent.datapath.committed
    rule = {"direction": "In", "groups": ["later"]}
    server.send(MUX, frame("MODIFIED", "NetworkPolicy", policy_message("p1", [rule], ["t"], generation=2)))
    await eventually(lambda: agent.policies.cache.policies["p1"].generation == 2)
    await eventually(lambda: bool(server.reports))
    assert set(agent.datapath.committed) == {before}
    assert [report.nodes[0].generation for report in server.reports] == [1]
    server.send(MUX, added(AG, group_message(AG, "later", [PEER])))
    await eventually(lambda: before not in agent.datapath.committed)
    assert len(agent.datapath.committed) == 1
    await eventually(lambda: [report.nodes[0].generation for report in server.reports] == [1, 2])


async def test_a_policy_that_is_not_enforced_is_reported_as_such(
    server: FakeController, agent: Agent
) -> None:
    server.first[MUX] = [groups() + policy("acnp", type="AntreaClusterNetworkPolicy") + bookmark("1")]
    await agent.start()
    await eventually(lambda: server.reports)
    (node,) = server.reports[0].nodes
    assert node.realizationFailure
    assert "AntreaClusterNetworkPolicy are not enforced" in node.message


async def test_a_rule_that_cannot_be_carried_is_reported_and_holds_up_no_other(
    server: FakeController, agent: Agent
) -> None:
    agent.datapath.impossible = "p1"
    server.first[MUX] = [groups() + policy("p1") + policy("p2") + bookmark("100")]
    await agent.start()
    await eventually(lambda: len(server.reports) == 2)
    assert agent.names == {"p2"}
    nodes = {report.metadata.name: report.nodes[0] for report in server.reports}
    assert nodes["p1"].realizationFailure
    assert nodes["p1"].message == "the rule cannot be expressed"
    assert not nodes["p2"].realizationFailure


@pytest.mark.usefixtures("virtual_time", "no_jitter")
async def test_policy_is_retried_with_back_off_when_the_switch_refuses_it(
    server: FakeController, agent: Agent
) -> None:
    agent.datapath.fail_next = 2
    server.first[MUX] = [groups() + policy("p1") + bookmark("100")]
    await agent.start()
    await sleep_until(0.29)  # the delays are 0.1 and 0.2 s
    assert not agent.names
    await sleep_until(0.31)
    assert agent.names == {"p1"}
    await eventually(lambda: len(server.reports) == 1)


async def test_without_a_controller_the_disk_speaks(server: FakeController, tmp_path: Path) -> None:
    first = Agent(server, tmp_path)
    server.first[MUX] = [groups() + policy("p1") + bookmark("100")]
    await first.start()
    await eventually(lambda: first.names == {"p1"})
    await first.stop()
    await server.stop()
    second = Agent(server, tmp_path)
    try:
        await second.start()
        assert await second.policies.wait_for_state(0.1)
        await eventually(lambda: second.names == {"p1"})
        assert set(second.datapath.committed) == set(first.datapath.committed)
        assert not second.policies.connected
        second.interfaces.add(pod_interface("ns", "new", 5, "10.0.0.5"))
        assert await second.policies.readiness.wait("uid-new", 0.2) is Readiness.FROM_DISK
        assert second.policies.readiness.unconfirmed == 1
    finally:
        await second.stop()


async def test_a_pod_waits_for_its_marker_and_for_what_came_before_it(
    server: FakeController, agent: Agent
) -> None:
    server.first[MUX] = [groups() + policy("p1") + bookmark("100")]
    await agent.start()
    await eventually(lambda: agent.names == {"p1"})
    agent.interfaces.add(pod_interface("ns", "new", 5, "10.0.0.5"))
    assert await agent.policies.readiness.wait("uid-new", 0.1) is Readiness.TIMED_OUT
    waiting = asyncio.create_task(agent.policies.readiness.wait("uid-new", 5))
    patch = frame("MODIFIED", "AppliedToGroupPatch", patch_message("t", [{"pod": ("ns", "new")}]))
    server.send(MUX, patch + marker("ns", "new", "uid-new"))
    assert await waiting is Readiness.REALIZED
    (rule,) = agent.datapath.committed.values()
    assert {getattr(address, "number", None) for address in rule.destinations} == {1, 5}
    # The next attempt for the same pod need not wait for another marker.
    assert await agent.policies.readiness.wait("uid-new", 0.1) is Readiness.REALIZED


async def test_markers_of_the_initial_state_count(server: FakeController, agent: Agent) -> None:
    server.first[MUX] = [marker("ns", "new", "uid-new") + bookmark("100")]
    await agent.start()
    agent.interfaces.add(pod_interface("ns", "new", 5, "10.0.0.5"))
    assert await agent.policies.readiness.wait("uid-new", 5) is Readiness.REALIZED


async def test_a_group_of_many_members_arrives_whole(server: FakeController, agent: Agent) -> None:
    members = [{"pod": ("ns", f"m{n}"), "ips": [f"10.8.{n >> 8}.{n & 255}"]} for n in range(20_000)]
    server.first[MUX] = [
        added(AG, group_message(AG, "g", members))
        + added(ATG, group_message(ATG, "t", [TARGET]))
        + policy("p1")
        + bookmark("100")
    ]
    await agent.start()
    await eventually(lambda: agent.names == {"p1"})
    (rule,) = agent.datapath.committed.values()
    assert len(rule.sources) == 20_000


async def test_nothing_stays_open_at_the_end(server: FakeController, agent: Agent) -> None:
    server.first[MUX] = [bookmark("100")]
    await agent.start()
    await eventually(lambda: agent.policies.connected)
    await agent.stop()
    await eventually(lambda: not server.open[MUX], interval=0.005)
    assert not agent.policies.connected


@pytest.fixture
async def reporter(server: FakeController) -> AsyncIterator[Reporter]:
    client = RestClient(Endpoint(f"http://127.0.0.1:{server.port}"))

    async def connect() -> RestClient:
        return client

    made = Reporter("n1", connect, lambda policy: True)
    running = asyncio.create_task(made.run())
    yield made
    running.cancel()
    await client.close()


async def test_reports_go_together_and_only_what_is_new(server: FakeController, reporter: Reporter) -> None:
    server.takes_lists = True
    for generation in range(1, 30):
        reporter.put([Realization("p", generation)])
    await eventually(lambda: reporter.reported)
    reporter.put([Realization("p", 29), Realization("q", 1, "no room"), Realization("r", 1)])
    await eventually(lambda: len(server.lists) == 2)
    assert server.lists == [[PolicyReport("p", 29)], [PolicyReport("q", 1, "no room"), PolicyReport("r", 1)]]
    many = [Realization(f"policy-{number}", 1) for number in range(1000)]
    reporter.put(many)
    await eventually(lambda: reporter.reported == 1003)
    assert [len(some) for some in server.lists[2:]] == [500, 500]


@pytest.mark.parametrize("answer", [403, 404])
async def test_a_controller_that_takes_no_lists_is_told_of_one_policy_at_a_time(
    server: FakeController, reporter: Reporter, answer: int
) -> None:
    server.unknown = answer
    reporter.put([Realization("p", 3), Realization("q", 1, "no room")])
    await eventually(lambda: len(server.reports) == 2)
    assert {status.metadata.name: status.nodes[0].message for status in server.reports} == {
        "p": "",
        "q": "no room",
    }
    server.takes_lists = True  # it has been replaced, and tells its full state
    reporter.reset()
    reporter.put([Realization("p", 3)])
    await eventually(lambda: server.lists)
    assert server.lists == [[PolicyReport("p", 3)]]


@pytest.mark.usefixtures("virtual_time", "no_jitter")
async def test_watch_fails_over_from_a_silent_controller_and_stays_with_a_healthy_one(
    server: FakeController,
) -> None:
    living = FakeController()
    await living.start()
    for each in (server, living):
        each.first[MUX] = [bookmark("7")]
    clients = [RestClient(Endpoint(f"http://127.0.0.1:{each.port}")) for each in (server, living)]
    left: list[float] = []

    async def connect() -> RestClient:
        return clients[len(left)]

    async def ignore(items: list[Item]) -> None:
        pass

    watcher = Watcher("n1", connect, ignore, avoid=lambda: left.append(loop_time()), several=lambda: True)
    task = asyncio.create_task(watcher.run())
    try:
        await eventually(lambda: living.open.get(MUX))
        for _ in range(50):
            living.send(MUX, bookmark("8"))
            await asyncio.sleep(0.1)
        assert left == pytest.approx([0.52])  # the heartbeat timeout and its grace period
        assert living.request_times == pytest.approx([0.62])
        assert [query for _, query in living.requests] == [
            {"nodeName": "n1", "checkpoints": "1", "beats": "1"}
        ]
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        for client in clients:
            await client.close()
        await living.stop()


@asynccontextmanager
async def watching(agent: Agent, **options: Any) -> AsyncIterator[list[tuple[float, bool]]]:
    """Run a watcher, and yield the changes of its connection with their times."""
    changes: list[tuple[float, bool]] = []

    async def ignore(items: list[Item]) -> None:
        pass

    watcher = Watcher(
        "n1", agent.connect, ignore, on_change=lambda up: changes.append((round(loop_time()), up)), **options
    )
    task = asyncio.create_task(watcher.run())
    try:
        yield changes
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


@pytest.mark.usefixtures("virtual_time")
@pytest.mark.parametrize(("nodes", "timeout"), [(3, 10), (5000, 28)])
async def test_only_controller_keeps_its_stream_and_gets_twice_the_time_after_each_pause(
    server: FakeController, agent: Agent, nodes: int, timeout: int
) -> None:
    server.first[MUX] = [bookmark("7")]
    async with watching(agent, cluster_size=lambda: nodes) as changes:
        for _ in range(10):
            await asyncio.sleep(timeout + 1)
            server.send(MUX, bookmark("7"))
        assert changes == [(0, True), (timeout, False), (timeout + 1, True)]
        assert len(server.requests) == 1


@pytest.mark.usefixtures("virtual_time")
async def test_silent_controller_is_left_if_a_replica_was_added_since_the_stream_began(
    server: FakeController, agent: Agent
) -> None:
    server.first[MUX] = [bookmark("7")]
    left: list[float] = []
    async with watching(agent, several=lambda: loop_time() > 5, avoid=lambda: left.append(loop_time())):
        await eventually(lambda: len(server.requests) == 2)
    assert left[0] == pytest.approx(10.02)


async def test_after_a_fault_of_the_agent_no_event_counts_as_taken(
    server: FakeController, agent: Agent
) -> None:
    async def faulty(items: list[Item]) -> None:
        raise RuntimeError("a fault")

    server.first[MUX] = [groups() + bookmark("100")]
    watcher = Watcher("n1", agent.connect, faulty)
    for _ in range(2):
        with pytest.raises(RuntimeError):
            async with asyncio.timeout(60):
                await watcher.run()
    assert [query for _, query in server.requests] == [SOLE_QUERY] * 2


@pytest.mark.usefixtures("virtual_time", "no_jitter")
async def test_the_watch_resumes_with_fewer_heartbeats_once_many_nodes_are_listed(
    server: FakeController, agent: Agent
) -> None:
    nodes = 0

    async def list_nodes(items: list[Item]) -> None:
        nonlocal nodes
        nodes = 5000

    server.first[MUX] = [bookmark("100")]
    watcher = Watcher("n1", agent.connect, list_nodes, several=lambda: True, cluster_size=lambda: nodes)
    task = asyncio.create_task(watcher.run())
    try:
        await eventually(lambda: len(server.requests) == 2)
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
    assert server.request_times == pytest.approx([0, 0.1])  # before any heartbeat timeout
    assert [query for _, query in server.requests] == [
        {"nodeName": "n1", "checkpoints": "1", "beats": "1"},
        {"nodeName": "n1", "checkpoints": "1", "beats": "1", "beatFactor": "10", "resourceVersion": "100"},
    ]
