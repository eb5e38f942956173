"""Those who send reviews get their shares of memory and work; a front proxy's address comes first."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import aiohttp
import pytest

from apiserver import admission
from apiserver.admission import ALLOWED, Admission, AdmissionRequest, Verdict
from apiserver.server import ApiServer
from apiserver.webhooks.limits import BodyBudget, Worker
from tests.apiserver.conftest import Serve, bare_server
from tests.support.virtualtime import takes
from tests.support.waiting import eventually

KIB = 1024
HEAD = "POST /validate/x HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n{}\r\n\r\n"
JSON = {"Content-Type": "application/json"}


def endpoint(session: aiohttp.ClientSession) -> tuple[str, int]:
    base = session._base_url
    assert base is not None
    assert base.host is not None
    assert base.port is not None
    return base.host, base.port


def reviewing(handler: admission.Handler = lambda _: ALLOWED, **holding: float) -> ApiServer:
    server = bare_server()
    server.holding = BodyBudget(total=400 * KIB, **holding)  # type: ignore[arg-type]
    Admission(server).path("/validate/x", handler)
    return server


@asynccontextmanager
async def strangers(
    server: ApiServer, session: aiohttp.ClientSession, *addresses: str, framing: str = ""
) -> AsyncIterator[list[asyncio.StreamReader]]:
    """From each address the head of a long review whose body never comes. Together they hold all the room."""
    framing = framing or f"Content-Length: {100 * KIB}"
    readers, writers = [], []
    for address in addresses:
        reader, writer = await asyncio.open_connection(*endpoint(session), local_addr=(address, 0))
        writer.write(HEAD.format(framing).encode())
        readers.append(reader)
        writers.append(writer)
    await eventually(lambda: server.holding.held >= 400 * KIB)
    yield readers
    for writer in writers:
        writer.close()
        with suppress(ConnectionError):
            await writer.wait_closed()


async def post(session: aiohttp.ClientSession, body: bytes) -> int:
    async with session.post("/validate/x", data=body, headers=JSON) as answer:
        assert (answer.status == 429) == (answer.headers.get("Retry-After") == "1")
        return answer.status


async def long_review(session: aiohttp.ClientSession, size: int = 90 * KIB) -> int:
    return await post(session, b" " * size + b"{}")


@pytest.mark.parametrize("framing", ["", "Transfer-Encoding: chunked"])
async def test_front_proxy_evicts_an_unknown_client_when_buffers_are_full(
    serve: Serve, framing: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(admission, "MAX_REVIEW", 100 * KIB)
    server = reviewing()
    server.holding.known = {"127.0.0.1"}.__contains__
    session = await serve(server)
    # Nobody holds more than the newcomer would.
    everybody = [f"127.0.0.{last}" for last in range(2, 6)]
    async with strangers(server, session, *everybody, framing=framing) as readers:
        assert await long_review(session) == 200
        assert b" 429 " in await readers[-1].readline()
        assert server.holding.held == 300 * KIB
    await eventually(lambda: server.holding.held, equals=0)


async def test_among_strangers_whoever_holds_the_most_gives_way(serve: Serve) -> None:
    server = reviewing(patience=0.2)
    session = await serve(server)
    async with strangers(server, session, *["127.0.0.2"] * 3, "127.0.0.3") as readers:
        assert await long_review(session) == 200
        assert b" 429 " in await readers[2].readline()
        assert await long_review(session, 300 * KIB) == 429  # it would hold more than they do


async def test_a_strangers_long_work_holds_up_no_front_proxy(serve: Serve) -> None:
    working, go_on = threading.Event(), threading.Event()

    def judge(request: AdmissionRequest) -> Verdict:
        if request.name == "slow":
            working.set()
            go_on.wait(10)
        return ALLOWED

    server = reviewing(judge)
    server.holding.known = {"127.0.0.9"}.__contains__
    session = await serve(server)
    slow = b" " * 290 * KIB + b'{"request":{"name":"slow"}}'
    task = asyncio.create_task(post(session, slow))
    try:
        assert await asyncio.to_thread(working.wait, 10)
        connector = aiohttp.TCPConnector(local_addr=("127.0.0.9", 0))
        async with aiohttp.ClientSession(session._base_url, connector=connector) as proxy:
            assert await long_review(proxy) == 200
        assert not task.done()
    finally:
        go_on.set()
    assert await task == 200


@pytest.mark.usefixtures("virtual_time")
async def test_missing_body_gets_408_after_15_seconds(serve: Serve) -> None:
    server = reviewing()
    session = await serve(server)
    reader, writer = await asyncio.open_connection(*endpoint(session))
    writer.write(HEAD.format(f"Content-Length: {100 * KIB}").encode())
    with takes(15):
        assert b" 408 " in await reader.readline()
    writer.close()
    assert server.holding.held == 0


class Clock:
    now = 0.0

    def __call__(self) -> float:
        return self.now


async def test_next_is_whoever_has_had_the_least_work_done() -> None:
    clock = Clock()
    worker = Worker(clock)
    order: list[str] = []

    async def work(who: str, seconds: float) -> None:
        async with worker.turn(who):
            order.append(who)
            await asyncio.sleep(0)
            clock.now += seconds

    async with asyncio.TaskGroup() as group:
        for who, seconds in (("loud", 3), ("loud", 3), ("loud", 3), ("left", 1), ("some", 1), ("some", 1)):
            task = group.create_task(work(who, seconds))
            if who == "left":
                leaving = task
        await asyncio.sleep(0)
        leaving.cancel()
    assert order == ["loud", "some", "some", "loud", "loud"]


async def test_a_turn_that_nobody_takes_is_passed_on() -> None:
    worker = Worker()

    async def work() -> None:
        async with worker.turn("a"):
            pass

    async with worker.turn("a"):
        first, second = asyncio.create_task(work()), asyncio.create_task(work())
        await asyncio.sleep(0)
    first.cancel()  # its turn has come, and it does not know yet
    await asyncio.wait_for(second, 60)
    assert first.cancelled()
