"""What load balancers are told: real requests to real servers."""

from __future__ import annotations

import asyncio
import ipaddress
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import aiohttp
import pytest

from agent.config.proxy import bind_address
from agent.features.proxy.health import PATIENCE, HealthServers, Progress
from agent.features.proxy.model import BalancedPort, Endpoint, PortKey
from lab.ports import reserve
from tests.support.patience import stretched
from tests.support.waiting import eventually

WEB = PortKey("shop", "web", "http", 4)
HERE = [Endpoint(ipaddress.ip_address(f"10.77.1.{number}"), 80, local=True) for number in (3, 4, 5)]


def checked(port: int, *local: Endpoint) -> BalancedPort:
    return BalancedPort("TCP", (), (), local, health_port=port)


@asynccontextmanager
async def running(servers: HealthServers) -> AsyncIterator[aiohttp.ClientSession]:
    task = asyncio.create_task(servers.run())
    try:
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(60)) as session:
            yield session
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def ask(session: aiohttp.ClientSession, port: int, path: str = "/") -> tuple[int, str, str]:
    """Status, weight, body, as soon as there is a server."""

    async def get() -> tuple[int, str, str]:
        async with session.get(f"http://127.0.0.1:{port}{path}") as answer:
            weight = answer.headers.get("X-Load-Balancing-Endpoint-Weight", "")
            return answer.status, weight, await answer.text()

    return await eventually(get, timeout=20, ignoring=aiohttp.ClientConnectorError)


async def test_a_service_is_healthy_where_it_has_endpoints() -> None:
    port = reserve()
    servers = HealthServers(("127.0.0.1", reserve()))
    servers.put(WEB, checked(port, *HERE))
    servers.put(WEB._replace(port="https"), checked(port, *(replace(each, port=443) for each in HERE[:2])))
    async with running(servers) as session:
        assert await ask(session, port) == (
            200,
            "3",
            '{\n\t"service": {\n\t\t"namespace": "shop",\n\t\t"name": "web"\n\t},\n'
            '\t"localEndpoints": 3,\n\t"serviceProxyHealthy": true\n}',
        )
        servers.put(WEB, checked(port))
        assert (await ask(session, port))[:2] == (200, "2")
        servers.put(WEB._replace(port="https"), checked(port, replace(HERE[0], leaving=True)))
        assert (await ask(session, port))[:2] == (503, "0")


async def test_a_pod_with_two_addresses_is_one_endpoint() -> None:
    port = reserve()
    servers = HealthServers(("127.0.0.1", reserve()))
    servers.put(WEB, checked(port, HERE[0]))
    second = replace(HERE[0], ip=ipaddress.ip_address("fd00:77:1::3"))
    servers.put(WEB._replace(version=6), checked(port, second))
    async with running(servers) as session:
        assert (await ask(session, port))[:2] == (200, "1")


async def test_ports_open_and_close_with_their_services() -> None:
    first, second = reserve(), reserve()
    servers = HealthServers(("127.0.0.1", reserve()))
    servers.put(WEB, checked(first, *HERE))
    async with running(servers) as session:
        assert (await ask(session, first))[0] == 200
        servers.put(WEB, checked(second, *HERE))
        assert (await ask(session, second))[0] == 200
        servers.put(WEB, None)
        async with asyncio.timeout(stretched(20)):
            for port in (first, second):
                with pytest.raises(OSError):
                    while True:
                        _, writer = await asyncio.open_connection("127.0.0.1", port)
                        writer.close()


async def test_a_port_that_kube_proxy_has_is_taken_over(caplog: pytest.LogCaptureFixture) -> None:
    with socket.create_server(("127.0.0.1", 0)) as kube_proxy:
        port = kube_proxy.getsockname()[1]
        servers = HealthServers(("127.0.0.1", port))
        async with running(servers) as session:
            await eventually(lambda: "Failed to open a Service health check port" in caplog.text)
            kube_proxy.close()
            assert (await ask(session, port, "/livez"))[0] == 200


async def test_the_proxy_is_healthy_as_long_as_changes_arrive() -> None:
    now = 1000.0
    stays = True
    servers = HealthServers(("127.0.0.1", reserve()), eligible=lambda: stays)
    servers.progress = Progress(lambda: now)
    port = servers._address[1]
    async with running(servers) as session:
        status, _, body = await ask(session, port, "/healthz")
        assert status == 200
        assert '"healthy":true,"nodeEligible":true' in body
        assert (await ask(session, port, "/other"))[0] == 404

        servers.progress.queued()
        now += PATIENCE - 1
        servers.progress.queued()
        assert (await ask(session, port, "/livez"))[0] == 200
        now += 1
        assert (await ask(session, port, "/livez"))[0] == 503
        assert (await ask(session, port, "/healthz"))[0] == 503
        servers.progress.updated()
        stays = False
        assert (await ask(session, port, "/livez"))[0] == 200
        assert (await ask(session, port, "/healthz"))[0] == 503


def test_addresses_to_bind_to() -> None:
    assert bind_address("0.0.0.0:10256") == ("0.0.0.0", 10256)
    assert bind_address("[::1]:80") == ("::1", 80)
    for text in ("0.0.0.0", "localhost:80", "0.0.0.0:0", "1.2.3.4:99999", "1.2.3.4:", ""):
        with pytest.raises(ValueError):
            bind_address(text)
