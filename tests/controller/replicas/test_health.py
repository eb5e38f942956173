"""When a replica sends its agents away, with the real periods, replication streams and HTTP probes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack

import pytest
from aiohttp import web

from apiserver.listener import Listener
from apiserver.server import ApiServer
from apiserver.storage.selection import Selection
from apiserver.stores import Stores
from apiserver.watch.watcher import Watcher
from client.endpoint import Endpoint
from client.rest import RestClient
from controller.core.replicas.contact import ApiContact
from controller.core.replicas.health import ReplicaHealth
from controller.core.replicas.peers import Peers
from controller.core.replicas.replication import PATH, ReportReplicator
from runtime import health
from runtime.tasks import Supervisor
from tests.support.waiting import eventually

pytestmark = pytest.mark.usefixtures("virtual_time")

DROPPED = 3600.0  # as a delay


class Replica:
    """``delay`` and ``status`` describe how the Kubernetes API responds to it."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.delay, self.status, self.probes = 0.0, 200, 0
        self.exchange, self.stores, self.tasks = ReportReplicator(), Stores(), Supervisor()
        self.agent = self.watch("n0")

    def watch(self, node: str) -> Watcher:
        watcher = Watcher(Selection(node=node))
        self.stores.watch(["networkpolicies"], watcher.selection, None, watcher)
        return watcher

    async def _respond(self, request: web.BaseRequest) -> web.Response:
        self.probes += 1
        await asyncio.sleep(self.delay)
        return web.Response(status=self.status, text="{}")

    async def start(self, stack: AsyncExitStack) -> None:
        api = web.ServerRunner(web.Server(self._respond, handler_cancellation=True), shutdown_timeout=0.1)
        await api.setup()
        stack.push_async_callback(api.cleanup)
        await web.TCPSite(api, "127.0.0.1", 0).start()
        self.kube = RestClient(Endpoint(f"http://127.0.0.1:{api.addresses[0][1]}"))
        stack.push_async_callback(self.kube.close)
        contact = ApiContact(self.kube, "kube-system")
        self.health = ReplicaHealth(self.name, self.exchange, contact, self.stores, lambda: True)
        server = ApiServer(title="t", version={})
        server.path(PATH, self.exchange.serve, long_running=True)
        listener = Listener(server)
        self.endpoint = Endpoint("http://{}:{}".format(*await listener.listen("127.0.0.1", 0)))
        stack.push_async_callback(listener.close)
        stack.push_async_callback(self.stop)
        self.tasks.start("health", self.health.run)

    def follow(self, other: Replica) -> None:
        self.tasks.start("peer", lambda: Peers(self.kube, "", self.exchange)._listen(other.endpoint))

    async def stop(self) -> None:
        await self.tasks.close()
        await self.exchange.close()

    @property
    def serves(self) -> bool:
        return not (self.agent.closed or self.health.refusal() or self.health.check_ready())


@pytest.fixture
async def pair(virtual_time: None) -> AsyncIterator[tuple[Replica, Replica]]:
    one, other = Replica("one"), Replica("other")
    async with AsyncExitStack() as stack:
        await one.start(stack)
        await other.start(stack)
        one.follow(other)
        other.follow(one)
        await asyncio.sleep(31)
        yield one, other


@pytest.mark.parametrize(("delay", "status"), [(DROPPED, 200), (0, 401), (0, 500)])
async def test_only_the_cut_off_replica_ends_its_watches_until_it_has_recovered(pair, delay, status) -> None:
    one, other = pair
    one.delay, one.status = delay, status
    await asyncio.sleep(19)
    assert one.serves
    await asyncio.sleep(8)
    assert (bool(one.agent.closed), other.serves) == (True, True)
    assert "lost the Kubernetes API" in one.health.check_ready()
    assert [each.component for each in other.health.findings() if each.replica == "one"] == ["replica"]

    one.delay, one.status = 0, 200
    await asyncio.sleep(19)
    assert one.health.refusal(), "its watches may not have reconnected yet"
    await asyncio.sleep(16)
    assert (one.health.refusal(), one.health.check_ready(), other.health.findings()) == ("", None, [])


@pytest.mark.parametrize("outage", [5, 19, 25, 300])
@pytest.mark.parametrize(("delay", "status"), [(DROPPED, 200), (0, 503)])
async def test_no_agent_moves_during_or_after_an_outage_for_all(pair, outage, delay, status) -> None:
    for replica in pair:
        replica.delay, replica.status = delay, status
    await asyncio.sleep(outage)
    for replica in pair:
        replica.delay, replica.status = 0, 200
        await asyncio.sleep(7)
    await asyncio.sleep(60)
    assert [replica.serves for replica in pair] == [True, True]


@pytest.mark.parametrize(("first", "second", "status"), [(9, 0, 200), (11, 3, 200), (0, 0, 429)])
async def test_no_agent_moves_while_the_api_is_slow_or_busy(pair, first, second, status) -> None:
    one, other = pair
    one.delay, one.status, other.delay = first, status, second
    await asyncio.sleep(120)
    assert [replica.serves for replica in pair] == [True, True]


async def test_no_agent_is_sent_to_a_replica_that_has_stopped(pair) -> None:
    one, other = pair
    one.delay = DROPPED
    await asyncio.sleep(10)
    await other.stop()
    await asyncio.sleep(120)
    assert one.serves


async def test_last_replica_is_ready_but_does_not_serve_its_outdated_state(pair) -> None:
    one, other = pair
    one.delay = DROPPED
    await eventually(one.health.check_ready)
    await other.stop()
    await asyncio.sleep(10)
    assert (one.health.check_ready(), bool(one.health.refusal())) == (None, True)
    one.delay = 0
    await eventually(one.health.refusal, equals="")


async def test_agents_are_sent_away_200_in_a_second(pair) -> None:
    one, _ = pair
    agents = [one.agent, *(one.watch(f"n{number}") for number in range(1, 500))]
    one.delay = DROPPED
    await eventually(one.health.refusal)
    for expected in (200, 400, 500):
        assert sum(bool(each.closed) for each in agents) == expected
        await asyncio.sleep(1)


async def test_findings_of_a_stopped_replica_expire_and_a_sole_replica_does_not_probe(pair) -> None:
    one, other = pair

    def replicas() -> list[str]:
        return [each.replica for each in one.health.findings()]

    with health.reporting(lambda: [health.Finding("test", "It is broken.")]):  # both share the registry
        await eventually(replicas, equals=["", "other"])
        await other.stop()
        await eventually(replicas, equals=[""])
    await asyncio.sleep(5)
    probes = one.probes
    await asyncio.sleep(60)
    assert one.probes == probes


async def test_replica_that_sends_no_reports_is_a_warning_after_a_minute(pair, monkeypatch) -> None:
    one, other = pair
    peers, endpoints = Peers(one.kube, "", one.exchange), {"10.0.0.2:10349": other.kube.endpoint}

    async def everywhere() -> dict[str, Endpoint]:
        return endpoints

    monkeypatch.setattr(peers._locator, "everywhere", everywhere)
    other.status = 503
    one.tasks.start("reported-peer", lambda: peers._follow_and_report("10.0.0.2:10349"))
    await asyncio.sleep(59)
    assert not [each for each in health.findings() if each.component == "replication"]
    await asyncio.sleep(2)
    [finding] = [each for each in health.findings() if each.component == "replication"]
    assert (finding.severity, "10.0.0.2:10349" in finding.cause) == (health.Severity.WARNING, True)
    endpoints["10.0.0.2:10349"] = other.endpoint
    await eventually(lambda: finding not in health.findings(), timeout=6)
