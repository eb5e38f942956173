"""Thousands of agents connect at once, and the server keeps time for health checks and other work."""

from __future__ import annotations

import asyncio
import gc
import select
import socket
from contextlib import ExitStack

import pytest
from aiohttp import web

from apiserver.connections.limits import URGENT_STARTS, Connections, source
from apiserver.listener import HttpListener, Limits
from tests.support.waiting import API_ERRORS, eventually


def connections(starts: int) -> Connections:
    return Connections(20_000, 5000, 2048, 256, clock=lambda: 0.0, starts=starts)


@pytest.mark.parametrize("kubelet", ["127.0.0.1", "::1"])
def test_a_health_check_overtakes_5000_agents_and_all_get_their_turn(kubelet: str) -> None:
    queue = connections(starts=8)
    agents = [queue.opened(f"10.0.{number >> 8}.{number & 255}") for number in range(5000)]
    probe = queue.opened(source((kubelet, 40000)))
    assert probe.turn.is_set()
    assert sum(agent.turn.is_set() for agent in agents) == 8
    for agent in agents:
        assert agent.turn.is_set()
        queue.established(agent)
    assert (queue.refused, queue.evicted) == (0, 0)


def test_urgent_addresses_get_only_a_few_more_starts() -> None:
    queue = connections(starts=8)
    local = [queue.opened("127.0.0.1") for _ in range(100)]
    assert sum(each.turn.is_set() for each in local) == 8 + URGENT_STARTS


def test_an_address_with_many_connections_takes_turns_with_others() -> None:
    queue = connections(starts=1)
    many = [queue.opened("10.0.0.1") for _ in range(100)]
    other = queue.opened("10.0.0.2")
    queue.closed(many[0])
    queue.closed(many[1])
    assert other.turn.is_set()
    assert not many[2].turn.is_set()


async def test_the_listener_serves_localhost_before_a_crowd_that_connected_earlier() -> None:
    served = []

    async def handle(request: web.BaseRequest) -> web.Response:
        served.append(request.remote)
        return web.Response()

    listener = HttpListener(handle, Limits(queue_seconds=600))
    address = await listener.listen("127.0.0.1", 0)
    with ExitStack() as stack:
        for last in range(250, 0, -1):  # all are in the backlog before the event loop runs again
            client = socket.create_connection(address, source_address=(f"127.0.0.{last}", 0))
            stack.enter_context(client).sendall(b"GET / HTTP/1.0\r\n\r\n")
        await eventually(lambda: len(served) == 250, "all are served")
    await listener.close()
    assert served.index("127.0.0.1") < 100


async def test_a_connection_that_waits_too_long_is_closed_unless_it_is_urgent() -> None:
    async def handle(request: web.BaseRequest) -> web.Response:
        raise AssertionError("no connection gets a turn")

    listener = HttpListener(handle, Limits(handshakes=0, queue_seconds=0.01))
    address = await listener.listen("127.0.0.1", 0)
    with socket.create_connection(address):
        reader, writer = await asyncio.open_connection(*address, local_addr=("127.0.0.2", 0))
        assert await asyncio.wait_for(reader.read(), 60) == b""
        assert len(listener.connections) == 1
    writer.close()
    await listener.close()


async def test_a_connection_that_is_evicted_before_its_handshake_starts_is_closed() -> None:
    async def handle(request: web.BaseRequest) -> web.Response:
        raise AssertionError("no client sends a request")

    listener = HttpListener(handle, Limits(handshakes=4, head_seconds=600))
    address = await listener.listen("127.0.0.1", 0)
    with ExitStack() as stack:
        gc.disable()  # a collection would close a leaked socket
        stack.callback(gc.enable)
        clients = [  # all are accepted in one step of the event loop
            stack.enter_context(socket.create_connection(address, source_address=(f"127.0.0.{last}", 0)))
            for last in (2, 2, 2, 2, 3)
        ]
        closed = select.poll()
        for client in clients:
            closed.register(client, select.POLLIN)
        await eventually(lambda: closed.poll(0), "the evicted connection is closed", ignoring=API_ERRORS)
        assert listener.connections.evicted == 1
    await listener.close()
