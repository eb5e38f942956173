"""Which client the agent uses towards the controller, as the controller moves."""

from __future__ import annotations

import asyncio

import pytest
from aiohttp import web

from agent.core.connection import ControllerConnection, FixedController
from agent.core.policies.stream import Item
from agent.core.policies.watch import Watcher
from client.controller import Rotation
from client.endpoint import Endpoint
from client.errors import ConnectionFailed
from lab.ports import reserve
from tests.support.waiting import eventually


class Locator:
    """Answers what a test says."""

    def __init__(self, *answers: Endpoint | None) -> None:
        self.answers = list(answers)

    async def locate(self) -> Endpoint:
        answer = self.answers.pop(0)
        if answer is None:
            raise ConnectionFailed("nothing is known of the controller")
        return answer

    def failed(self, endpoint: Endpoint) -> None:
        pass


class Addresses:
    """Plain addresses, used in turn."""

    def __init__(self, *addresses: str) -> None:
        self.rotation = Rotation()
        self.rotation.replace(addresses)

    async def locate(self) -> Endpoint:
        return Endpoint(f"http://{self.rotation.choose()}")

    def failed(self, endpoint: Endpoint) -> None:
        self.rotation.failed(endpoint.url.removeprefix("http://"))


async def test_the_same_answer_keeps_the_client_and_another_replaces_it() -> None:
    first, second = Endpoint("https://10.0.0.1:10349"), Endpoint("https://10.0.0.2:10349")
    connection = ControllerConnection(Locator(first, Endpoint(first.url), second))
    client = await connection.connect()
    assert await connection.connect() is client
    assert await connection.current() is client
    moved = await connection.connect()
    assert moved is not client
    assert moved.endpoint is second
    assert await connection.current() is moved
    await connection.close()


@pytest.mark.usefixtures("virtual_time")
async def test_client_in_use_polls_locator_every_30_seconds() -> None:
    locator = Locator(Endpoint("https://10.0.0.1:10349"), Endpoint("https://10.0.0.2:10349"), None)
    connection = ControllerConnection(locator)
    client = await connection.connect()
    for left in (2, 1):  # also where the locator has moved on, or fails
        for delay in (29.9, 0.2):
            assert len(locator.answers) == left
            await asyncio.sleep(delay)
            assert await connection.current() is client
    assert locator.answers == []
    await connection.close()


@pytest.mark.usefixtures("virtual_time")
async def test_large_cluster_polls_locator_less_often_unless_a_request_fails() -> None:
    locator = Locator(*[Endpoint(f"http://127.0.0.1:{reserve()}")] * 3)
    connection = ControllerConnection(locator, lambda: 5000)
    client = await connection.connect()

    async def polls_after(delay: float) -> bool:
        before = len(locator.answers)
        await asyncio.sleep(delay)
        await connection.current()
        return len(locator.answers) < before

    with pytest.raises(ConnectionFailed):
        await client.get("/")
    assert [await polls_after(delay) for delay in (31, 299, 2)] == [True, False, True]
    await connection.close()


async def test_while_nothing_is_known_there_is_no_client() -> None:
    connection = ControllerConnection(Locator(None))
    with pytest.raises(ConnectionFailed, match="nothing is known"):
        await connection.connect()
    with pytest.raises(ConnectionFailed, match="No connection"):
        await connection.current()


async def test_a_kubeconfig_can_name_the_controller() -> None:
    endpoint = Endpoint("https://controller.example:10349")
    connection = ControllerConnection(FixedController(endpoint))
    assert (await connection.connect()).endpoint is endpoint
    await connection.close()


@pytest.mark.parametrize("status", [None, 429, 503], ids=["refused", "busy", "unable"])
async def test_watcher_switches_to_another_controller_if_one_cannot_serve(status: int | None) -> None:
    """Given three addresses of which one serves, the watch finds that one, and stays there."""
    reached: list[str] = []

    async def serve(request: web.BaseRequest) -> web.StreamResponse:
        if request.headers["Host"].startswith("localhost"):
            return web.Response(status=status or 500)
        response = web.StreamResponse()
        await response.prepare(request)
        reached.append(request.path)
        await asyncio.sleep(60)
        return response

    runner = web.ServerRunner(web.Server(serve, handler_cancellation=True))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    port = runner.addresses[0][1]
    useless = "localhost:1" if status is None else f"localhost:{port}"
    connection = ControllerConnection(
        Addresses(useless, useless.replace("localhost", "LocalHost"), f"127.0.0.1:{port}")
    )

    async def apply(items: list[Item]) -> None:
        raise AssertionError("nothing was sent")

    watcher = Watcher("n1", connection.connect, apply, avoid=connection.failed)
    task = asyncio.create_task(watcher.run())
    await eventually(lambda: watcher.connected, timeout=20)
    assert reached == ["/agentwatch"]
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    await connection.close()
    await runner.cleanup()


async def test_a_client_that_is_being_closed_is_not_returned(monkeypatch: pytest.MonkeyPatch) -> None:
    connection = ControllerConnection(Locator(Endpoint("http://127.0.0.1:1"), Endpoint("http://127.0.0.1:2")))
    returned = []

    async def close() -> None:
        returned.append(await connection.current())

    monkeypatch.setattr(await connection.connect(), "close", close)
    assert [await connection.connect()] == returned
