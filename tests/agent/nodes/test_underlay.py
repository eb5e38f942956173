"""What the tunnels' way out leaves in Open vSwitch and in the kernel when it is not needed any more."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from agent.datapath import fixed_flows, uplink
from agent.datapath.openflow.connection import Connection
from agent.datapath.ovs.database import Database, DatabaseError
from agent.datapath.underlay import DEVICE, Underlay, flows, remove_underlay
from agent.host import nft
from agent.host.netlink import Netlink
from agent.net.model import Acceleration
from tests.agent.pipeline.nodes import DUAL, ip
from tests.support.ovs import OpenVSwitch, unique
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab


@pytest.fixture
def ovs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OpenVSwitch]:
    with OpenVSwitch(tmp_path_factory.mktemp("u"), unique("under")) as made, inside(made.namespace.path):
        for name in ("antrea-gw0", "eth0"):
            made.namespace.run("ip", "link", "add", name, "up", "type", "bridge")
        made.namespace.run("ip", "addr", "add", "192.0.2.1/24", "dev", "eth0")
        made.namespace.run("ip", "addr", "add", "2001:db8::1/64", "dev", "eth0", "nodad")
        yield made


@pytest_asyncio.fixture
async def database(ovs: OpenVSwitch) -> AsyncIterator[Database]:
    made = Database(ovs.run_dir, timeout=60)
    await made.connect(patience=60)
    yield made
    await made.close()


@pytest_asyncio.fixture
async def underlay(database: Database) -> AsyncIterator[Underlay]:
    netlink = Netlink()
    made = Underlay(DUAL, database, netlink)
    await settle(made)
    yield made
    netlink.close()


async def settle(underlay: Underlay) -> None:
    """vswitchd makes the device, and learns its addresses, when it can."""
    for _ in range(200):
        if await underlay.reconcile():
            return
    raise AssertionError(underlay.problem)


async def test_new_uplink_is_set_up_without_a_crash(ovs: OpenVSwitch, database: Database) -> None:
    netlink = Netlink()
    try:
        await settle(Underlay(replace(DUAL, acceleration=Acceleration.AF_XDP), database, netlink))
    finally:
        netlink.close()
    assert ovs.vsctl("list-ports", DEVICE).split() == [uplink.PORT]


def ipv6_routes(ovs: OpenVSwitch) -> set[str]:
    routes = [
        line.split()[1] for line in ovs.appctl("ovs/route/show").splitlines() if line.startswith("User")
    ]
    return {route for route in routes if ":" in route}


async def test_peers_that_are_gone_leave_no_routes(ovs: OpenVSwitch, underlay: Underlay) -> None:
    underlay.follow([ip("2001:db8::2")])  # an Egress IP as well
    for numbers in ((2, 3, 4), (4, 5)):
        underlay.follow_peers([ip(f"2001:db8::{number}") for number in numbers])
        await settle(underlay)
    assert ipv6_routes(ovs) == {f"2001:db8::{number}/128" for number in (2, 4, 5)}


async def test_egress_ips_that_no_pod_uses_leave_no_routes(ovs: OpenVSwitch, underlay: Underlay) -> None:
    underlay.follow_peers([ip("2001:db8::2")])
    for numbers in ((2, 100), (101,)):
        underlay.follow([ip(f"2001:db8::{number}") for number in numbers])
        await settle(underlay)
    assert ipv6_routes(ovs) == {"2001:db8::2/128", "2001:db8::101/128"}


@pytest.mark.parametrize(
    ("holder", "step", "error"),
    [(nft.Table, "remove", TimeoutError), (Database, "transact", DatabaseError)],
)
@pytest.mark.parametrize("done", [False, True])
async def test_a_removal_that_was_cut_off_is_finished(
    ovs: OpenVSwitch,
    database: Database,
    underlay: Underlay,
    monkeypatch: pytest.MonkeyPatch,
    holder: type,
    step: str,
    error: type[Exception],
    done: bool,
) -> None:
    """A table without its device would swallow all that other nodes send through tunnels."""
    original = getattr(holder, step)

    async def cut_off(*arguments: Any) -> None:
        if done:
            await original(*arguments)
        raise error("no answer in time")

    with monkeypatch.context() as patch:
        patch.setattr(holder, step, cut_off)
        failed, *_ = await asyncio.gather(remove_underlay(database), return_exceptions=True)
    if failed:  # as its supervisor does
        await remove_underlay(database)
    assert DEVICE not in ovs.namespace.run("nft", "list", "tables") + ovs.vsctl("list-br")


async def test_changed_flows_are_restored_and_reported(
    ovs: OpenVSwitch, underlay: Underlay, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fixed_flows, "PAUSE", 0.01)
    bridge, repaired = ovs.bridge(DEVICE), []
    underlay.repairs.listeners.append(lambda *repair: repaired.append(repair))

    def dump() -> list[str]:
        return sorted(ovs.ofctl("--no-stats", "dump-flows", bridge).splitlines())

    before = dump()
    ovs.ofctl("add-flow", bridge, "priority=99,actions=drop")
    socket, wanted = Path(bridge.removeprefix("unix:")), flows(DUAL.transport_ips)
    task = asyncio.create_task(fixed_flows.keep_installed(socket, wanted, underlay.repairs))
    try:
        await eventually(dump, equals=before)
        for count, (command, *change) in enumerate(
            (("mod-flows", "arp,actions=drop"), ("add-flow", "priority=99,actions=drop"), ("del-flows",)), 1
        ):
            ovs.ofctl(command, bridge, *change)
            await eventually(lambda: repaired, equals=[(DEVICE, {"table 0"})] * count)
            assert dump() == before
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
    connection = await Connection.open(socket)
    assert await fixed_flows.install(connection, wanted) == set()
    await connection.close()
