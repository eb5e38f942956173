"""From events to what Open vSwitch is told: little at a time, and always what the objects say now."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable
from contextlib import suppress
from ipaddress import ip_address
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from agent.features.proxy import controller
from agent.features.proxy.controller import AT_ONCE, LONGEST_AFFINITY
from agent.features.proxy.model import Changes, PortKey
from agent.features.proxy.options import Options
from runtime.pace import Pace
from runtime.tasks import Supervisor
from tests.agent.proxy.world import World, raw
from tests.support.waiting import eventually

ALL = Options(proxy_all=True)


async def test_a_change_costs_its_own_service() -> None:
    world = World()
    await world.begin()
    for number in range(1, 4):
        await world.service(f"s{number}", clusterIPs=[f"10.96.0.{number}"])
        await world.slice(f"s{number}-1", f"s{number}", f"10.0.0.{number}")
    await world.proxy.reconcile()
    assert world.written()["s2"] == "10.96.0.2:80 -> 10.0.0.2:8080"
    assert world.switch.commits == 1
    world.switch.applied.clear()

    await world.slice("s2-1", "s2", "10.0.0.2", "10.0.0.9")
    await world.slice("s2-2", "s2", "10.0.0.7", port=9090)
    await world.proxy.reconcile()
    assert world.written()["s2"] == "10.96.0.2:80 -> 10.0.0.2:8080 10.0.0.7:9090 10.0.0.9:8080"
    assert world.switch.applied == [[PortKey("n", "s2", "", 4)]]

    # Nothing that matters: nothing is sent.
    await world.slice("s2-2", "s2", {"addresses": ["10.0.0.7"], "nodeName": None, "zone": "z"}, port=9090)
    await world.service("s2", clusterIPs=["10.96.0.2"], selector={"app": "new"})
    await world.proxy.reconcile()
    assert world.switch.commits == 2

    await world.delete(world.services, "s2")
    await world.delete(world.endpoints, "s1-1")
    await world.proxy.reconcile()
    assert world.written() == {"s1": "10.96.0.1:80 ->", "s3": "10.96.0.3:80 -> 10.0.0.3:8080"}


async def test_an_address_that_everybody_wants_makes_no_long_lines(caplog: pytest.LogCaptureFixture) -> None:
    world = World(ALL)
    await world.begin()
    for number in range(1, 51):
        await world.service(
            f"s{number}", age=59 - number, clusterIPs=[f"10.96.0.{number}"], externalIPs=["1.1.1.1"]
        )
    await world.proxy.reconcile()
    assert "also claimed by Service n/s2, Service n/s3, Service n/s4 and 46 more" in caplog.text
    assert max(map(len, caplog.messages)) < 200


async def test_of_two_services_with_one_address_the_older_has_it(caplog: pytest.LogCaptureFixture) -> None:
    world = World(ALL)
    await world.begin()
    await world.service("young", age=1, clusterIPs=["10.96.0.1"], externalIPs=["1.1.1.1"])
    await world.proxy.reconcile()
    await world.service("old", age=2, clusterIPs=["10.96.0.2"], externalIPs=["1.1.1.1", "10.96.0.1"])
    await world.proxy.reconcile()
    # A ClusterIP belongs to the Service that Kubernetes has given it to.
    assert world.written() == {"old": "10.96.0.2:80 1.1.1.1:80 ->", "young": "10.96.0.1:80 ->"}
    assert (
        "Service n/old has 1.1.1.1:80/TCP; it is also claimed by Service n/young, which will get it after"
        in caplog.text
    )
    await world.service("old", age=2, clusterIPs=["10.96.0.2"], externalIPs=["1.1.1.1"], ports=[{"port": 81}])
    await world.proxy.reconcile()
    assert world.written() == {"old": "10.96.0.2:81 1.1.1.1:81 ->", "young": "10.96.0.1:80 1.1.1.1:80 ->"}


async def test_a_zone_that_changes_and_a_node_that_comes() -> None:
    world = World()
    await world.begin()
    await world.service("s", clusterIPs=["10.96.0.1"])
    near, far = (
        {"addresses": [f"10.0.0.{n}"], "nodeName": f"n{n}", "hints": {"forZones": [{"name": f"z{n}"}]}}
        for n in (1, 2)
    )
    await world.slice("s-1", "s", near, far)
    await world.proxy.reconcile()
    assert world.written() == {"s": "10.96.0.1:80 -> 10.0.0.1:8080 10.0.0.2:8080"}
    await world.node("here", "192.0.2.1", "z1")
    await world.proxy.reconcile()
    assert world.written() == {"s": "10.96.0.1:80 -> 10.0.0.1:8080"}
    [port] = world.switch.ports.values()
    assert port.cluster is not None
    assert port.cluster[0].remote
    await world.node("n1", "10.0.0.1")  # it is no pod of its own, then
    await world.proxy.reconcile()
    [port] = world.switch.ports.values()
    assert port.cluster is not None
    assert not port.cluster[0].remote


async def test_affinity_has_a_limit(caplog: pytest.LogCaptureFixture) -> None:
    world = World()
    await world.begin()
    config = {"clientIP": {"timeoutSeconds": 86400}}
    spec = {"sessionAffinity": "ClientIP", "sessionAffinityConfig": config}
    await world.service("s", clusterIPs=["10.96.0.1"], **spec)
    await world.proxy.reconcile()
    [port] = world.switch.ports.values()
    assert port.affinity == LONGEST_AFFINITY
    assert (
        "Service n/s: session affinity lasts 65535 s, the OpenFlow maximum, instead of 86400 s" in caplog.text
    )


# The task.


async def test_nothing_happens_before_everything_is_known() -> None:
    world = World()
    supervisor = Supervisor()
    supervisor.start("proxy", world.proxy.run)
    for handler in (world.services, world.nodes, world.endpoints):
        assert not world.proxy.synced.is_set()
        await handler.list_started()
        if handler is world.services:
            spec = {"clusterIP": "10.96.0.1", "ports": [{"port": 80}]}
            await handler.list_page([raw({"metadata": {"namespace": "n", "name": "s"}, "spec": spec})])
        await handler.list_finished()
        if handler is not world.endpoints:
            await eventually(lambda: not world.proxy._loop._due, interval=0.01)  # it has had a look
            assert not world.switch.applied
    await eventually(world.proxy.synced.is_set)
    assert world.written() == {"s": "10.96.0.1:80 ->"}
    await supervisor.close()


async def test_what_fails_is_tried_again() -> None:
    class Host:
        told: list[Changes] = []
        addresses = frozenset((ip_address("192.0.2.1"),))

        def on_addresses(self, callback: Callable[[], None]) -> None:
            self.changed = callback

        def expect(self) -> None:
            self.expected = True

        async def apply(self, changes: Changes) -> None:
            if not self.told:
                self.told.append({})
                raise OSError("no")
            self.told.append(dict(changes))

        async def run(self) -> None: ...

    host = Host()
    world = World(ALL, host=host)
    world.switch.away = True
    supervisor = Supervisor()
    supervisor.start("proxy", world.proxy.run)
    await world.begin()
    await world.service("s", clusterIPs=["10.96.0.1"])
    await eventually(lambda: world.written())
    assert not host.told  # packets come once there are flows for them
    assert host.expected  # and load balancers hear of it where that takes too long
    world.switch.away = False
    await eventually(lambda: len(host.told) == 2)
    assert host.told[1] == world.proxy.ports

    commits = world.switch.commits
    host.changed()  # the node has another address: pods reach NodePorts there, too
    await eventually(lambda: world.switch.commits > commits)
    assert world.switch.node_addresses == host.addresses
    await supervisor.close()


class Told:
    """A host that remembers what it was told."""

    addresses = ()

    def __init__(self) -> None:
        self.told: list[Changes] = []

    def on_addresses(self, callback: Callable[[], None]) -> None: ...

    def expect(self) -> None: ...

    async def apply(self, changes: Changes) -> None:
        self.told.append(dict(changes))


async def test_the_host_hears_also_that_there_is_no_service() -> None:
    """An earlier agent may have left NodePorts there."""
    host = Told()
    world = World(ALL, host=host)
    await world.begin()
    for _ in range(2):
        await world.proxy.reconcile()
    assert host.told == [{}]


async def test_the_host_hears_of_a_node_whose_address_it_may_lead_into_the_bridge() -> None:
    host = Told()
    world = World(ALL, host=host)
    await world.begin()
    await world.service("s", clusterIPs=["10.96.0.1"], externalIPs=["192.0.2.7"])
    await world.node("other", "192.0.2.2")
    await world.proxy.reconcile()
    await world.node("other", "192.0.2.2", "another-zone")
    await world.proxy.reconcile()
    assert len(host.told) == 1
    await world.node("new", "192.0.2.7")
    await world.proxy.reconcile()
    assert len(host.told) == 2


async def test_a_service_that_never_rests_holds_up_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    """Given one that has changed again whenever its endpoints are sorted."""
    world = World()
    await world.begin()
    changes = 0

    async def meanwhile(function: Any, *arguments: Any) -> Any:
        nonlocal changes
        changes += 1
        assert changes < 100, "nothing is committed"
        await world.slice("busy-1", "busy", f"10.0.0.{changes}")
        return function(*arguments)

    monkeypatch.setattr(controller, "MANY", 0)
    monkeypatch.setattr(asyncio, "to_thread", meanwhile)
    await world.service("busy", clusterIPs=["10.96.0.1"])
    await world.slice("busy-1", "busy", "10.0.0.100")
    await world.service("quiet", clusterIPs=["10.96.0.2"])
    await world.proxy.reconcile()
    assert world.written() == {"busy": "10.96.0.1:80 -> 10.0.0.100:8080", "quiet": "10.96.0.2:80 ->"}
    await world.proxy.reconcile()
    assert world.written()["busy"] == "10.96.0.1:80 -> 10.0.0.1:8080"


async def test_a_service_is_not_forgotten_when_there_is_no_thread_for_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def refuse(*_: Any) -> None:
        raise RuntimeError("can't start new thread")

    world = World()
    await world.begin()
    await world.service("s", clusterIPs=["10.96.0.1"])
    await world.slice("s-1", "s", "10.0.0.1")
    monkeypatch.setattr(controller, "MANY", 0)
    with monkeypatch.context() as patch, pytest.raises(RuntimeError, match="thread"):
        patch.setattr(asyncio, "to_thread", refuse)
        await world.proxy.reconcile()
    await world.proxy.reconcile()
    assert world.written() == {"s": "10.96.0.1:80 -> 10.0.0.1:8080"}


async def test_a_service_that_cannot_be_decided_holds_up_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: Any) -> None:
        raise RuntimeError("can't start new thread")

    world = World()
    await world.begin()
    await world.service("large", clusterIPs=["10.96.0.1"])
    await world.slice("large-1", "large", "10.0.0.1")
    await world.service("small", clusterIPs=["10.96.0.2"])
    monkeypatch.setattr(controller, "MANY", 0)
    monkeypatch.setattr(asyncio, "to_thread", refuse)
    with pytest.raises(RuntimeError, match="thread"):
        await world.proxy.reconcile()
    assert world.written() == {"small": "10.96.0.2:80 ->"}


async def test_thousands_of_services_hold_nothing_up() -> None:
    """They are one commit, declared in small steps. How long the longest took is for benchmarks to say."""
    world = World()
    await world.begin()
    for number in range(3000):
        ip = f"10.96.{number // 250}.{number % 250 + 1}"
        await world.service(f"s{number}", clusterIPs=[ip])
        await world.slice(f"s{number}-1", f"s{number}", *(f"10.0.{n}.{number % 250 + 1}" for n in range(4)))
    steps = 0

    async def others() -> None:
        nonlocal steps
        while True:
            steps += 1
            await asyncio.sleep(0)

    task = asyncio.create_task(others())
    began = time.process_time()
    await world.proxy.reconcile()
    task.cancel()
    assert len(world.switch.ports) == 3000
    assert world.switch.commits == 1
    assert max(map(len, world.switch.applied)) <= AT_ONCE
    assert steps > (time.process_time() - began) / 0.02


# Any history.

ADDRESSES = st.sampled_from([f"10.96.0.{n}" for n in range(1, 4)])
SERVICE = st.tuples(
    st.just("service"),
    st.sampled_from("abc"),
    st.fixed_dictionaries(
        {
            "clusterIPs": ADDRESSES.map(lambda ip: [ip]),
            "externalIPs": st.lists(ADDRESSES, max_size=2),
            "ports": st.lists(st.sampled_from([80, 81]), min_size=1, max_size=2, unique=True).map(
                lambda ports: [{"name": f"p{port}", "port": port, "nodePort": 30000 + port} for port in ports]
            ),
        }
    ),
)
SLICE = st.tuples(
    st.just("slice"),
    st.sampled_from("xyz"),
    st.sampled_from("abc"),
    st.lists(st.sampled_from(["10.0.0.1 here", "10.0.0.2 there", "10.0.0.3"]), max_size=3),
)
NODES = st.sampled_from(["here", "there"])
NODE = st.tuples(st.just("node"), NODES, st.sampled_from(["10.0.0.2", "10.0.0.9"]))
DELETE = st.one_of(
    st.tuples(st.just("delete"), st.just("services"), st.sampled_from("abc")),
    st.tuples(st.just("delete"), st.just("endpoints"), st.sampled_from("xyz")),
    st.tuples(st.just("delete"), st.just("nodes"), NODES),
)
EVENTS = st.lists(st.one_of(SERVICE, SLICE, NODE, DELETE, st.just(("reconcile",))), max_size=25)


async def play(world: World, event: Any) -> None:
    match event:
        case "service", name, spec:
            await world.service(name, age=ord(name) % 3, **spec)
        case "slice", name, service, endpoints:
            ports = [{"name": f"p{port}", "port": port} for port in (80, 81)]
            await world.slice(name, service, *endpoints, ports=ports)
        case "node", name, ip:
            await world.node(name, ip)
        case "delete", handler, name:
            await world.delete(getattr(world, handler), name)
        case _:
            await world.proxy.reconcile()


def owners(world: World) -> dict[tuple[str, int], str]:
    """Which Service has an address and port."""
    return {
        (str(each.ip), each.port): key.service
        for key, port in world.switch.ports.items()
        for each in port.frontends
        if each.ip is not None
    }


def expected_owners(services: dict[str, Any]) -> dict[tuple[str, int], str]:
    """Who has it as ClusterIP, else the oldest, else the first by name."""
    wanted: dict[tuple[str, int], list[Any]] = {}
    for name, spec in services.items():
        for port in spec["ports"]:
            for ip in {*spec["clusterIPs"], *spec["externalIPs"]}:
                rank = ip not in spec["clusterIPs"], -(ord(name) % 3), name
                wanted.setdefault((ip, port["port"]), []).append(rank)
    return {address: min(ranks)[-1] for address, ranks in wanted.items()}


ONE = {
    "clusterIPs": ["10.96.0.1"],
    "externalIPs": [],
    "ports": [{"name": "p80", "port": 80, "nodePort": 30080}],
}
HEIRS = [("delete", "services", "a"), ("service", "b", ONE), ("service", "c", ONE)]


@settings(deadline=None)
@given(EVENTS)
@example([("service", "a", ONE), ("reconcile",), *HEIRS])  # two want what has just been given up
def test_what_is_there_follows_from_the_objects_alone(events: list[Any]) -> None:
    async def run() -> None:
        world, latest = World(ALL), {}
        await world.begin()
        for event in events:
            await play(world, event)
            if event[0] == "delete":
                latest.pop(event[1:], None)
            elif event[0] != "reconcile":
                kind = {"service": "services", "slice": "endpoints", "node": "nodes"}[event[0]]
                latest[kind, event[1]] = event
        await world.proxy.reconcile()

        fresh = World(ALL)  # hears the same objects once, in another order
        await fresh.begin()
        for event in reversed(latest.values()):
            await play(fresh, event)
        await fresh.proxy.reconcile()
        assert world.switch.ports == fresh.switch.ports == world.proxy.ports
        services = {name: event[2] for (kind, name), event in latest.items() if kind == "services"}
        assert owners(world) == expected_owners(services)

    asyncio.run(run())


def some_event(chance: random.Random) -> Any:
    """The object that it is about, and one like those of EVENTS."""
    addresses = [f"10.96.0.{n}" for n in range(1, 4)]
    spec = {
        "clusterIPs": [chance.choice(addresses)],
        "externalIPs": chance.sample(addresses, chance.randrange(3)),
        "ports": [
            {"name": f"p{port}", "port": port, "nodePort": chance.choice([30080, 30081])}
            for port in chance.sample([80, 81], chance.randint(1, 2))
        ],
    }
    endpoints = chance.sample(["10.0.0.1 here", "10.0.0.2 there", "10.0.0.3"], chance.randrange(4))
    service, part = chance.choice("abc"), chance.choice("xyz")
    return chance.choice(
        [
            *[(("services", service), ("service", service, spec))] * 3,
            *[(("endpoints", part), ("slice", part, service, endpoints))] * 2,
            (("nodes", "there"), ("node", "there", chance.choice(["10.0.0.2", "10.0.0.9"]))),
            *((key, ("delete", *key)) for key in [("services", service), ("endpoints", part)]),
        ]
    )


async def history_in_steps(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    chance, host = random.Random(seed), Told()
    world, latest = World(ALL, host=host), {}
    left = 30

    async def pause(*_: Any) -> None:
        nonlocal left
        while left and chance.random() < 0.3:
            left -= 1
            key, event = some_event(chance)
            latest[key] = event
            await play(world, event)

    async def beside(function: Any, *arguments: Any) -> Any:
        await pause()
        return function(*arguments)

    async def commit() -> None:
        await pause()
        if left and chance.random() < 0.3:
            raise ConnectionError("vswitchd is away")

    monkeypatch.setattr(Pace, "yield_to_loop", pause)
    monkeypatch.setattr(asyncio, "to_thread", beside)
    monkeypatch.setattr(world.switch, "commit", commit)
    await world.begin()
    await world.service("untouched", clusterIPs=["10.96.0.99"])
    while left:
        await pause()
        with suppress(ConnectionError):
            await world.proxy.reconcile()
    await world.proxy.reconcile()

    fresh = World(ALL)
    await fresh.begin()
    await fresh.service("untouched", clusterIPs=["10.96.0.99"])
    for event in latest.values():
        await play(fresh, event)
    await fresh.proxy.reconcile()
    told = {key: port for changes in host.told for key, port in changes.items()}
    assert world.switch.ports == fresh.switch.ports == {key: port for key, port in told.items() if port}, seed
    assert [key.service for keys in world.switch.applied for key in keys].count("untouched") == 1, seed


async def test_events_may_come_at_every_pause_and_commits_may_fail(monkeypatch: pytest.MonkeyPatch) -> None:
    """``Switch`` sees to it that no step gives an address to two."""
    monkeypatch.setattr(controller, "MANY", 1)
    monkeypatch.setattr(controller, "AT_ONCE", 1)
    monkeypatch.setattr(Pace, "due", lambda _: True)
    for seed in range(100):
        await history_in_steps(seed, monkeypatch)
