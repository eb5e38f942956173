"""Members with real sockets, on loopback."""

from __future__ import annotations

import asyncio
import socket
import time
from contextlib import closing
from pathlib import Path

import pytest

from agent.features.egress.memberlist import sealing, streams, timing
from agent.features.egress.memberlist.client import Member
from agent.features.egress.memberlist.losses import DROPPED
from agent.features.egress.memberlist.messages import Dead, encode
from tests.agent.memberlist.nodes import KEY, Nodes, address, nodes
from tests.support.virtualtime import takes
from tests.support.waiting import eventually


def dropped(reason: str) -> float:
    return DROPPED.labels(reason)._value.get()


@pytest.mark.failover
async def test_members_that_are_killed_or_leave_are_removed(short_absence: None) -> None:
    async with nodes(failure_timeout=timing.DEAD) as ours:
        ours.start(*(f"node-{number}" for number in range(1, 6)))
        await ours.agree()
        changes: list[frozenset[str]] = []
        ours["node-1"].on_change(lambda: changes.append(ours["node-1"].alive))
        await ours.kill("node-5")
        await ours.agree()
        await ours["node-4"].leave()
        assert ours["node-4"].alive == frozenset()
        await ours.kill("node-4")
        await ours.agree("node-1", "node-2", "node-3")
        assert [len(alive) for alive in changes] == [4, 3]
        assert ours["node-1"].members()[2:] == [
            Member("node-3", address("node-3"), True),
            Member("node-4", address("node-4"), False),
            Member("node-5", address("node-5"), False),
        ]


async def test_without_a_key_nobody_is_alive(short_absence: None) -> None:
    async with nodes() as ours:
        ours.start("node-1", "node-2", key=None)
        await asyncio.sleep(0)
        assert ours["node-1"].members() == [
            Member("node-1", address("node-1"), False),
            Member("node-2", address("node-2"), False),
        ]
        ours["node-1"].set_key(b"too short")
        for name in ours.running:
            ours[name].set_key(KEY)
        await ours.agree()
        ours["node-1"].set_key(None)
        await eventually(
            lambda: not ours["node-1"].alive, "node-1 has nobody on its list", timeout=20, interval=0.002
        )
        await eventually(
            lambda: ours["node-2"].alive == {"node-2"}, "node-2 misses it", timeout=20, interval=0.002
        )
        ours["node-1"].set_key(KEY)
        await ours.agree()


@pytest.mark.failover
async def test_key_rotation_loses_no_member(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sealing, "HANDOVER", 0.5)
    async with nodes(failure_timeout=timing.DEAD) as ours:
        ours.start("node-1", "node-2", "node-3")
        await ours.agree()
        changes: list[frozenset[str]] = []
        for name in ours.running:
            ours[name].on_change(lambda name=name: changes.append(ours[name].alive))
        for name in ours.running:
            ours[name].set_key(bytes(16))
        ours.start("node-4", key=bytes(16))  # it never had the old one
        await ours.agree()
        assert all(len(alive) == 4 for alive in changes)


async def test_who_has_not_the_key_is_not_heard() -> None:
    async with nodes("node-9") as ours:
        ours.start("node-1", "node-2")
        await ours.agree()
        before = dropped("unreadable")
        with closing(socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as stranger:
            for packet in (encode(Dead(0xFFFFFFF0, "node-2", "node-1")), b"", b"\x01" + bytes(60), bytes(60)):
                stranger.sendto(packet, (str(address("node-1")), ours.port))
        await eventually(
            lambda: dropped("unreadable") == before + 4,
            "four packets are dropped",
            timeout=20,
            interval=0.002,
        )

        reader, writer = await asyncio.open_connection(str(address("node-1")), ours.port)
        writer.write(b"\x06\x81\xa5Nodes\x00")
        assert await reader.read() == b""
        writer.close()
        assert dropped("unreadable") == before + 5
        await ours.agree("node-1", "node-2")


@pytest.mark.usefixtures("virtual_time")
async def test_idle_connections_are_limited_and_closed_after_2_seconds() -> None:
    async with nodes() as ours:
        ours.start("node-1")
        await ours.agree()
        before = dropped("refused")
        where = str(address("node-1")), ours.port
        idle = [await asyncio.open_connection(*where) for _ in range(streams.MOST)]
        reader, writer = await asyncio.open_connection(*where)
        with pytest.raises((ConnectionError, asyncio.IncompleteReadError)):
            await reader.readexactly(1)
        assert dropped("refused") == before + 1
        with takes(2):
            for idle_reader, _ in idle:
                assert await idle_reader.read() == b""
        for _, idle_writer in [*idle, (reader, writer)]:
            idle_writer.close()


@pytest.mark.failover
async def test_agents_that_restart_together_remember_all_members(tmp_path: Path) -> None:
    names = ("node-1", "node-2", "node-3")
    async with nodes(*names, memory=tmp_path, failure_timeout=timing.DEAD) as ours:
        ours.start(*names)
        await ours.agree()
        changes: list[frozenset[str]] = []
        ours["node-3"].on_change(lambda: changes.append(ours["node-3"].alive))
        for name in names[:2]:
            await ours.kill(name)
        await asyncio.sleep(3 * timing.DEAD)
        for name in names[:2]:
            ours.start(name)
            ours[name].on_change(lambda name=name: changes.append(ours[name].alive))
            await eventually(
                lambda name=name: ours[name].alive, f"{name} knows who is alive", timeout=20, interval=0.002
            )
        assert changes == [frozenset(names)] * 2


@pytest.mark.parametrize("content", [b"", b"\xff\xfe\x00", b"\n\n" + b"x" * 300, b"node-2\nnode-7\n"])
async def test_anything_can_be_in_the_file_of_members(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "node-1").write_bytes(content)
    async with nodes(memory=tmp_path) as ours:
        ours.start("node-1", "node-2")
        await ours.agree()
    assert (tmp_path / "node-1").read_text().splitlines()[1:] == ["node-1", "node-2"]


async def test_a_port_that_is_taken_is_an_error() -> None:
    ours = Nodes()
    with closing(socket.socket()) as other:
        other.bind((str(address("node-1")), ours.port))
        other.listen()
        ours.start("node-1")
        _, task = ours.running["node-1"]
        with pytest.raises(OSError, match="in use"):
            await task


@pytest.mark.failover
async def test_stalled_event_loop_loses_no_member() -> None:
    """All nodes share it; so each of them has to see that it was held up itself."""
    async with nodes(failure_timeout=timing.DEAD) as ours:
        ours.start("node-1", "node-2", "node-3")
        await ours.agree()
        changes: list[str] = []
        for name in ours.running:
            ours[name].on_change(lambda name=name: changes.append(name))
        for _ in range(3):
            asyncio.get_running_loop().call_soon(hold_up, 0.7)
            await asyncio.sleep(0.3)
        assert changes == []


def hold_up(seconds: float) -> None:
    time.sleep(seconds)
