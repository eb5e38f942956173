"""From a Service's annotation to packets that reach the pod at a port of its node."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from agent.features.nodeportlocal import controller
from agent.host.nft import Table
from client.resources import SERVICES
from tests.agent.nodeportlocal.node import World, ask, opened, world
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

NODE = {"IPv4": "192.0.2.1", "IPv6": "2001:db8::1"}
KINDS = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}
TABLE = "table inet antrea-nodeportlocal"


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    """The pods web and client; a Service selects web for TCP and UDP."""
    with world(tmp_path_factory.mktemp("npl"), ["web", "client"]) as made:
        for pod in ("web", "client"):
            made.pod(pod)
        ports = [{"name": name, "port": 8080, "targetPort": 80, "protocol": name.upper()} for name in KINDS]
        made.service("web", {"app": "web"}, *ports)
        yield made


def places(said: list[dict[str, Any]]) -> set[tuple[str, str, int]]:
    return {(entry["protocol"], entry["nodeIP"], entry["nodePort"]) for entry in said}


def port_of(said: list[dict[str, Any]], protocol: str) -> int:
    """For IPv4."""
    return next(port for name, ip, port in places(said) if (name, ip) == (protocol, NODE["IPv4"]))


def test_a_selected_pod_is_reached_at_its_node_by_everybody(made: World) -> None:
    async def scenario() -> None:
        # Also a pod whose own packets leave with an address of their own.
        made.node.leave({"web": "192.0.2.100"}, {"192.0.2.100": 1})
        async with made.agent():
            said = await eventually(lambda: made.said("web"), timeout=15, in_thread=True)
            assert {(protocol, ip) for protocol, ip, _ in places(said)} == {
                (protocol, ip) for protocol in KINDS for ip in NODE.values()
            }
            assert {entry["podPort"] for entry in said} == {80}
            assert made.said("client") is None
            everybody = {
                "outside": made.outside.namespace.path,
                "another pod": made.node.namespace("client").path,
                "the node itself": made.node.ovs.namespace.path,
            }
            for who, place in everybody.items():
                for protocol, ip, port in places(said):
                    answer = await asyncio.to_thread(made.answer, place, ip, port, KINDS[protocol])
                    assert answer == "web", (who, protocol, ip)

    asyncio.run(scenario())


def test_connections_and_ports_outlive_an_agent(made: World) -> None:
    async def scenario() -> None:
        async with made.agent():
            said = await eventually(lambda: made.said("web"), timeout=15, in_thread=True)
            port = port_of(said, "tcp")
        with opened(made.outside.namespace.path, NODE["IPv4"], port) as connection:
            assert await asyncio.to_thread(ask, connection) == "web", "no agent is needed"
            seen = made.node.namespace("web").run("ss", "-Htn", "state", "established")
            assert connection.getsockname()[0] in seen, "the pod, and its policies, know the client's address"
            # What others have taken meanwhile stays theirs, and only that port changes.
            moved = port_of(said, "udp")
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as thief:
                thief.bind(("", moved))
                async with made.agent():
                    now = await eventually(
                        lambda: (now := made.said("web")) != said and now, timeout=15, in_thread=True
                    )
                    assert places(said) - places(now) == {("udp", NODE["IPv4"], moved)}
                    assert await asyncio.to_thread(ask, connection) == "web"

    asyncio.run(scenario())


def test_rules_that_are_flushed_as_soon_as_they_are_written_come_back(
    made: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    change, flushed = Table.change, []

    async def change_and_flush(table: Table, commands: str) -> None:
        await change(table, commands)
        if "dport map" in commands and not flushed:
            flushed.append(made.node.ovs.namespace.run("nft", "flush", *TABLE.split()))

    async def scenario() -> None:
        async with made.agent():
            await eventually(lambda: made.said("web"), timeout=15, in_thread=True)
            await eventually(lambda: flushed and "dport map" in made.rules(), timeout=15, in_thread=True)

    monkeypatch.setattr(Table, "change", change_and_flush)
    asyncio.run(scenario())


def test_rules_that_somebody_flushes_come_back(made: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(controller, "RESYNC", 0.1)

    async def scenario() -> None:
        async with made.agent():
            port = port_of(await eventually(lambda: made.said("web"), timeout=15, in_thread=True), "tcp")
            made.node.ovs.namespace.run("nft", "flush", *TABLE.split())
            await eventually(lambda: "dport map" in made.rules(), timeout=15, in_thread=True)
            place = made.outside.namespace.path
            assert await asyncio.to_thread(made.answer, place, NODE["IPv4"], port) == "web"

    asyncio.run(scenario())


def test_what_is_off_leaves_nothing(made: World) -> None:
    async def scenario() -> None:
        async with made.agent():
            await eventually(lambda: made.said("web"), timeout=15, in_thread=True)
        assert TABLE in made.rules()
        async with made.agent("nodePortLocal: {enable: false}"):
            await eventually(lambda: made.said("web") is None, timeout=15, in_thread=True)
        assert TABLE not in made.rules()

    asyncio.run(scenario())


def test_a_udp_client_follows_the_port_from_pod_to_pod(made: World) -> None:
    def select(pod: str) -> None:
        assert (
            made.api.merge(SERVICES.path("web", "default"), {"spec": {"selector": {"app": pod}}}).status
            == 200
        )

    def responder(sock: socket.socket) -> str:
        sock.settimeout(0.2)
        try:
            return ask(sock)
        except OSError:
            return ""

    async def scenario(clients: list[socket.socket]) -> None:
        def reach(pod: str) -> bool:
            return {responder(client) for client in clients} == {pod}

        setting = "nodePortLocal: {enable: true, portRange: 62000-62001}"
        assert reach("")  # this leaves entries without NAT
        async with made.agent(setting):
            await eventually(lambda: reach("web"), timeout=15, in_thread=True)
            select("client")
            await eventually(lambda: reach("client"), timeout=15, in_thread=True)
        select("none")  # while no agent runs
        async with made.agent(setting):
            await eventually(lambda: reach(""), timeout=15, in_thread=True)

    with ExitStack() as stack:
        stack.callback(select, "web")
        # With the other port of the range taken in both families, every Pod gets 62000.
        stack.enter_context(socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)).bind(("::", 62001))
        outside = made.outside.namespace.path
        clients = [stack.enter_context(opened(outside, ip, 62000, socket.SOCK_DGRAM)) for ip in NODE.values()]
        asyncio.run(scenario(clients))
