"""What comes between two steps of HostServices, and what follows when one fails: with the real nft."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Iterator

import pytest

from agent.features.proxy import host as host_module
from agent.features.proxy.health import PATIENCE, HealthServers, Progress
from agent.features.proxy.host import HostServices
from agent.features.proxy.model import Changes, Frontend, FrontendType
from agent.host import hostwatch, nft
from agent.host.netlink import Netlink
from runtime.pace import Pace
from runtime.tasks import Supervisor
from tests.agent.proxy.hostworld import NODE, World, service, world
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab


class Node:
    """HostServices in this process, with an nft that can be held up or fails. Nothing runs by itself."""

    def __init__(self, there: World) -> None:
        self.there = there
        self.now = 0.0
        self.health = HealthServers(("127.0.0.1", 10256))
        self.health.progress = Progress(lambda: self.now)
        self.netlink = Netlink()
        self.supervisor = Supervisor()
        self.host = HostServices(self.netlink, NODE, health=self.health)
        self.failures = 0  # of the next calls of nft
        self.called, self.free = asyncio.Event(), asyncio.Event()
        self.free.set()
        self.sent: list[str] = []
        self._table = self.host._table.table
        self._table.change = self._change  # type: ignore[method-assign]

    async def _change(self, commands: str) -> None:
        self.called.set()
        await self.free.wait()
        if self.failures:
            self.failures -= 1
            raise TimeoutError("nft has not finished")
        self.sent.append(commands)
        await nft.Table.change(self._table, commands)

    async def look(self) -> None:
        """As after news from the kernel, and once a minute."""
        async with self.host._one_at_a_time:
            await self.host._look()

    def localnet(self) -> str:
        return self.there.node.run("cat", "/proc/sys/net/ipv4/conf/antrea-gw0/route_localnet").strip()


@pytest.fixture(scope="module")
def there() -> Iterator[World]:
    with world("aops") as made, inside(made.node.path):
        yield made


@pytest.fixture
async def node(there: World, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Node]:
    made = Node(there)
    # Neither time nor chance news of links may be what mends.
    monkeypatch.setattr(host_module, "RESYNC", 3600.0)
    monkeypatch.setattr(made.host._watch, "matters", lambda *_: False)
    yield made
    await made.supervisor.close()
    made.netlink.close()


def node_port(name: str, number: int) -> Changes:
    return service(4, Frontend(FrontendType.NODE_PORT, None, number), name=name)


async def test_a_node_port_that_comes_while_nft_runs_is_not_lost(node: Node) -> None:
    await node.host.apply(node_port("first", 30001))
    node.there.node.run("ip", "addr", "add", "203.0.113.5", "dev", "eth0")
    node.called.clear()
    node.free.clear()
    async with asyncio.timeout(stretched(20)), asyncio.TaskGroup() as tasks:
        tasks.create_task(node.look())
        await node.called.wait()
        tasks.create_task(
            node.host.apply({**node_port("second", 30002), **dict.fromkeys(node_port("first", 0))})
        )
        await asyncio.sleep(0)
        node.free.set()
    node.there.node.run("ip", "addr", "del", "203.0.113.5/32", "dev", "eth0")
    assert "tcp . 30002" in node.there.rules()
    assert "tcp . 30001" not in node.there.rules()


async def test_a_node_port_that_changes_hands_is_never_away(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Given a look at the host that wants its turn between the two halves."""
    old, new = node_port("old", 30001), node_port("new", 30001)
    await node.host.apply(old)
    node.sent.clear()
    looks = []

    async def rest(_: Pace) -> None:
        looks.append(asyncio.create_task(node.look()))
        if not node.host._one_at_a_time.locked():
            await looks[-1]

    monkeypatch.setattr(Pace, "due", lambda _: True)
    monkeypatch.setattr(Pace, "yield_to_loop", rest)
    await node.host.apply({**dict.fromkeys(old), **new})
    await asyncio.gather(*looks)
    assert looks
    assert node.sent == []


async def test_a_table_that_could_not_be_put_back_is_tried_again(node: Node) -> None:
    await node.host.apply(node_port("web", 30001))
    looked = 0
    look = node.host._look

    async def counted() -> None:
        nonlocal looked
        await look()
        looked += 1

    node.host._look = counted  # type: ignore[method-assign]
    node.supervisor.start("host", node.host.run)
    await eventually(
        lambda: looked >= 2, in_thread=True
    )  # at its start, and because nobody was watching until then
    node.failures = 1
    node.there.node.run("nft", "flush", "ruleset")
    await eventually(lambda: "tcp . 30001" in node.there.rules(), in_thread=True)
    assert not node.failures


async def test_a_table_of_which_the_kernel_tells_nothing_is_put_back_in_time(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse() -> socket.socket:
        raise PermissionError("Operation not permitted")

    monkeypatch.setattr(hostwatch, "open_tables", refuse)
    monkeypatch.setattr(host_module, "RESYNC", 0.05)
    await node.host.apply(node_port("web", 30001))
    node.supervisor.start("host", node.host.run)
    for _ in range(2):
        node.there.node.run("nft", "flush", "ruleset")
        await eventually(lambda: "tcp . 30001" in node.there.rules(), timeout=20, in_thread=True)


async def test_a_table_that_is_watched_is_not_replaced_without_a_reason(node: Node) -> None:
    await node.netlink.watch.start()
    await node.host.apply(node_port("web", 30001))
    assert not node.host._table.in_doubt()


async def test_a_change_that_succeeds_does_not_cancel_the_next_try(node: Node) -> None:
    """Given a look that failed, and has therefore closed the way from 127.0.0.1."""
    await node.host.apply(node_port("web", 30001))
    assert node.localnet() == "1"
    await node.netlink.watch.start()
    await node.host._watch.wait(stretched(20))  # the news that nobody was watching
    node.host._table.forget()
    node.failures = 1
    node.called.clear()
    node.supervisor.start("host", node.host.run)
    await node.called.wait()
    await node.host.apply(node_port("other", 30002))
    await eventually(lambda: node.localnet() == "1", in_thread=True)


async def test_a_look_at_the_host_does_not_hide_that_flows_are_overdue(node: Node) -> None:
    await node.host.apply(node_port("web", 30001))
    node.host.expect()  # and vswitchd does not answer
    for _ in range(2):
        node.now += PATIENCE / 2
        await node.look()
    assert not node.health.progress.healthy
    await node.host.apply(node_port("other", 30002))
    assert node.health.progress.healthy
