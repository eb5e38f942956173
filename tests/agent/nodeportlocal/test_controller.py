"""Ports of the node come and go with pods and Services; nobody else's ports are touched."""

from __future__ import annotations

import asyncio
import itertools
import json
import re
import socket
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Any, cast

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.core.nodes.objects import NodeFacts
from agent.features.nodeportlocal import annotation, controller
from agent.features.nodeportlocal.announcer import Announcer
from agent.features.nodeportlocal.controller import NodePortLocal
from agent.features.nodeportlocal.objects import ENABLED, Pod, Service, read_pod, read_service
from client.informer import Informer
from client.watch import WatchFrame
from tests.support.ovs import Namespace, unique
from tests.support.patience import stretched
from tests.support.podnet import inside

pytestmark = pytest.mark.lab  # it opens ports, in a network namespace of its own

PORTS = range(61000, 61004)
NODE = NodeFacts("n1", (ip_address("192.0.2.1"),), (), ())


@pytest.fixture(scope="module", autouse=True)
def namespace() -> Iterator[None]:
    with Namespace(unique("npl")) as made, inside(made.path):
        yield


class Host:
    """What the packet filter and the pods are told."""

    def __init__(self) -> None:
        self.known = {"n1": NODE}
        self.rules = ""
        self.looks = 0  # at the rules that are there
        self.refuses = False
        self.said: dict[str, tuple[annotation.Entry, ...]] = {}  # by uid, which here is the name

    def on_change(self, listener: Any) -> None: ...

    async def replace(self, chains: str) -> None:
        if self.refuses:
            raise OSError("no rules today")
        self.looks += 1
        self.rules = chains

    def want(self, wanted: dict[str, tuple[annotation.Entry, ...]]) -> None:
        self.said = wanted


class World:
    def __init__(self) -> None:
        self.pods: Informer[Pod] = Informer("Pod", read_pod)
        self.services: Informer[Service] = Informer("Service", read_service)
        self.host = Host()
        self.agent = self.new_agent()

    def new_agent(self) -> NodePortLocal:
        host: Any = self.host
        return NodePortLocal("n1", PORTS, self.services, self.pods, host, host, host)

    async def begin(self) -> None:
        for table in (self.pods, self.services):
            await table.list_started()
            await table.list_finished()

    async def tell(self, table: Informer[Any], name: str, event: str = "MODIFIED", **fields: Any) -> None:
        metadata = {"name": name, "namespace": "default", **fields.pop("metadata", {})}
        raw = msgspec.Raw(json.dumps({"metadata": metadata, **fields}).encode())
        await table.events([WatchFrame(event, raw)])

    async def pod(self, name: str, ip: str = "", **metadata: Any) -> None:
        status = {"podIPs": [{"ip": ip or f"10.0.0.{name}"}]}
        metadata = {"uid": name, "labels": {"all": "yes", "pod": name}, **metadata}
        await self.tell(self.pods, name, metadata=metadata, status=status)

    async def service(self, name: str, selector: dict[str, str], *ports: int) -> None:
        spec = {"selector": selector, "ports": [{"port": port} for port in ports]}
        await self.tell(self.services, name, metadata={"annotations": {ENABLED: "true"}}, spec=spec)

    @property
    def numbers(self) -> dict[str, list[int]]:
        """What the pods say."""
        return {
            pod: [entry.node_port for entry in entries] for pod, entries in sorted(self.host.said.items())
        }

    async def restart(self, *, annotated: bool = True) -> None:
        self.agent._ports.close()
        for name, entries in self.host.said.items() if annotated else ():
            await self.pod(name, annotations={annotation.KEY: annotation.write(entries)})
        self.agent = self.new_agent()


@pytest.fixture
async def world() -> World:
    made = World()
    await made.begin()
    return made


async def test_ports_rest_before_they_stand_for_another_pod(world: World) -> None:
    await world.service("s", {"all": "yes"}, 80)
    await world.pod("1")
    await world.agent.reconcile()
    assert world.numbers == {"1": [61000]}
    await world.tell(world.pods, "1", "DELETED")
    await world.pod("2")
    await world.agent.reconcile()
    assert world.numbers == {"2": [61001]}
    await world.pod("2", ip="10.0.0.99")
    await world.agent.reconcile()
    assert world.numbers == {"2": [61002]}, "the pod is another one, with the same name"
    world.agent._ports.close()


async def test_pod_keeps_its_port_when_its_ip_changes(world: World) -> None:
    await world.service("s", {"all": "yes"}, 80)
    await world.pod("1")
    await world.agent.reconcile()
    await world.pod("1", ip="10.0.0.99", annotations={annotation.KEY: annotation.write(world.host.said["1"])})
    await world.agent.reconcile()
    world.agent._ports.close()
    assert world.numbers == {"1": [61000]}
    assert "10.0.0.99" in world.host.rules


async def test_a_held_port_is_nobody_elses_and_refuses(world: World) -> None:
    await world.service("s", {"all": "yes"}, 80)
    await world.pod("1")
    with socket.create_server(("", 61000)):
        await world.agent.reconcile()
    assert world.numbers == {"1": [61001]}, "somebody had the first"
    with pytest.raises(OSError, match="in use"):
        socket.create_server(("", 61001))
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", 61001), timeout=5)
    await world.tell(world.services, "s", "DELETED")
    await world.agent.reconcile()
    socket.create_server(("", 61001)).close()


async def test_who_gets_no_port_gets_the_next_that_is_free(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    await world.service("s", {"all": "yes"}, 80)
    await world.service("more", {"pod": "1"}, 81, 82)
    for pod in "123":
        await world.pod(pod)
    for _ in range(2):
        await world.agent.reconcile()
    assert sum(map(len, world.numbers.values())) == len(PORTS)
    (complaint,) = caplog.messages
    assert "nodePortLocal.portRange" in complaint
    await world.tell(world.services, "more", "DELETED")
    for _ in range(2):
        await world.agent.reconcile()
    assert [len(numbers) for numbers in world.numbers.values()] == [1, 1, 1]
    world.agent._ports.close()


async def test_what_an_earlier_agent_gave_stays(world: World) -> None:
    await world.service("s", {"all": "yes"}, 80)
    for pod in "312":
        await world.pod(pod)
        await world.agent.reconcile()
    before, rules = world.numbers, world.host.rules
    assert before == {"1": [61001], "2": [61002], "3": [61000]}
    await world.restart()
    await world.pod("0", ip="10.0.0.10")
    await world.agent.reconcile()
    assert world.numbers == {**before, "0": [61003]}
    await world.tell(world.pods, "0", "DELETED")
    await world.agent.reconcile()
    assert world.host.rules == rules
    world.agent._ports.close()


async def test_pods_say_nothing_that_the_packet_filter_does_not_know(world: World) -> None:
    await world.service("s", {"all": "yes"}, 80)
    await world.pod("1")
    world.host.refuses = True
    with pytest.raises(OSError, match="no rules today"):
        await world.agent.reconcile()
    assert world.numbers == {}
    world.host.refuses = False
    await world.agent.reconcile()
    assert world.numbers == {"1": [61000]}
    world.agent._ports.close()


async def test_the_packet_filter_is_left_alone_by_events_that_change_no_port(world: World) -> None:
    for pod in "123":
        await world.pod(pod)
        await world.agent.reconcile()
    assert world.host.looks == 1, "no Service asks for ports"
    await world.service("s", {"pod": "1"}, 80)
    await world.agent.reconcile()
    await world.pod("1", labels={"all": "yes", "pod": "1", "version": "2"})
    await world.agent.reconcile()
    assert world.host.looks == 2
    world.agent.wake()
    await world.agent.reconcile()
    assert world.host.looks == 3, "somebody else may have changed it"
    world.agent._ports.close()


async def test_events_that_change_no_port_do_not_put_off_the_look_at_the_rules(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Where the kernel does not tell who has changed them, nothing else puts them back."""
    monkeypatch.setattr(controller, "RESYNC", 0.3)
    await world.service("s", {"pod": "another"}, 80)
    running = asyncio.create_task(world.agent.run())
    try:
        async with asyncio.timeout(stretched(5)):
            for version in itertools.count():
                await world.pod("1", labels={"version": str(version)})
                await asyncio.sleep(0)
                if world.host.looks > 1:
                    break
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


async def test_pods_are_looked_at_only_while_a_service_asks_for_ports(world: World) -> None:
    async def after(change: Any) -> list[str]:
        await change
        for _ in range(10):  # nothing here waits for more than its turn
            await asyncio.sleep(0)
        return list(world.numbers)

    running = asyncio.create_task(world.agent.run())
    try:
        await after(world.pod("1"))
        said = world.host.said
        await after(world.pod("2"))
        assert world.host.said is said, "it has not been worked out anew"
        assert await after(world.service("s", {"all": "yes"}, 80)) == ["1", "2"]
        assert await after(world.pod("1", labels={})) == ["2"]
        assert await after(world.tell(world.services, "s", "DELETED")) == []
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


async def test_a_pod_is_not_told_the_port_of_the_last_one_of_its_name(world: World) -> None:
    """That leads to an address which anybody may have by now."""
    written = []

    class Client:
        async def patch(self, path: str, change: Any) -> None:
            (entry,) = annotation.read(change["metadata"]["annotations"][annotation.KEY])
            written.append((change["metadata"]["uid"], entry.node_port))

    host, client = cast(Any, world.host), cast(Any, Client())
    announcer = Announcer(client, world.pods)
    agent = NodePortLocal("n1", PORTS, world.services, world.pods, host, host, announcer)
    await world.service("s", {"all": "yes"}, 80)
    await world.pod("1", uid="first")
    await agent.reconcile()
    await announcer._write_all()
    await world.pod("1", ip="10.0.0.99", uid="second")
    await announcer._write_all()  # nft is slow, or fails
    await agent.reconcile()
    await announcer._write_all()
    agent._ports.close()
    assert written == [("first", 61000), ("second", 61001)]


async def test_others_reach_the_node_at_its_external_address(world: World) -> None:
    external = ip_address("203.0.113.1")
    world.host.known = {"n1": NodeFacts("n1", NODE.node_ips, (), (), external_ips=(external,))}
    await world.service("s", {"all": "yes"}, 80)
    await world.pod("1")
    await world.agent.reconcile()
    assert {entry.node_ip for entry in world.host.said["1"]} == {"203.0.113.1"}
    world.agent._ports.close()


STEPS = st.one_of(
    st.tuples(st.just("pod"), st.sampled_from("123")),
    st.tuples(st.just("gone"), st.sampled_from("123")),
    st.tuples(st.sampled_from(["all", "one"]), st.lists(st.sampled_from([80, 81]), max_size=2, unique=True)),
    st.tuples(st.just("restart"), st.booleans()),
)


@settings(deadline=None, max_examples=60)
@given(st.lists(STEPS, max_size=12))
def test_after_any_history(steps: list[tuple[str, Any]]) -> None:
    """Who is selected has a port of its own, as far as there are any, and keeps it; the filter agrees."""

    async def scenario(world: World) -> None:
        await world.begin()
        pods: set[str] = set()
        services: dict[str, list[int]] = {"all": [], "one": []}
        before: dict[tuple[str, int], int] = {}
        for what, value in steps:
            if what == "pod":
                await world.pod(value)
                pods.add(value)
            elif what == "gone" and value in pods:
                await world.tell(world.pods, value, "DELETED")
                pods.discard(value)
            elif what in services:
                selector = {"all": "yes"} if what == "all" else {"pod": "1"}
                await world.service(what, selector, *value)
                services[what] = value
            elif what == "restart":
                await world.restart(annotated=value)
                before = before if value else {}
            for _ in range(2):
                await world.agent.reconcile()
            wanted = {(pod, port) for pod in pods for port in services["all"]}
            wanted |= {("1", port) for port in services["one"] if "1" in pods}
            now = {
                (pod, entry.pod_port): entry.node_port
                for pod, entries in world.host.said.items()
                for entry in entries
            }
            assert now.keys() <= wanted
            assert len(now) == min(len(wanted), len(PORTS))
            assert len(set(now.values())) == len(now)
            assert all(now[key] == number for key, number in before.items() if key in wanted)
            elements = [f"{number} : 10.0.0.{pod} . {port}" for (pod, port), number in now.items()]
            assert sorted(re.findall(r"\d+ : \S+ \. \d+", world.host.rules)) == sorted(elements)
            before = now

    world = World()
    try:
        asyncio.run(scenario(world))
    finally:  # the next example needs the same ports
        world.agent._ports.close()
