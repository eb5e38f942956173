"""A connection that the agent has ended does not return with an older conntrack snapshot."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from agent.core.conntrack.entries import Entry
from agent.core.conntrack.sctp import UserspaceTableWithSCTP
from agent.datapath.pipeline.registers import ENDED_MARK
from agent.datapath.pipeline.restoration import Restoration
from agent.datapath.pipeline.snapshot_file import SnapshotFile
from tests.agent.pipeline.enforcing import Agent
from tests.support.podnet import PodNet
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab


async def test_a_connection_that_ended_after_the_last_snapshot_is_restored_as_ended(
    net: PodNet, agent: Agent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b, _ = net.hosts.values()
    table, restoration = UserspaceTableWithSCTP(agent.programmer), agent.programmer.restoration
    with net.connect(a, b, 80) as ended, net.connect(a, b, 80) as kept:
        for sock in (ended, kept):
            sock.sendall(b"?\n")
            assert await asyncio.to_thread(sock.recv, 100)
        expected = {ended.getsockname()[1]: True, kept.getsockname()[1]: False}

        async def entries() -> list[Entry]:
            return [each async for batch in table.scan() for each in batch if each.source_port in expected]

        def stored() -> dict[int, bool]:
            found = (each for each in SnapshotFile(tmp_path).load() if each.sport in expected)
            return {each.sport: bool(each.mark & ENDED_MARK.mask) for each in found}

        await restoration.pause_snapshots()
        await restoration.take_snapshot()
        monkeypatch.setattr(Restoration, "_snapshots", lambda _: asyncio.Event().wait())
        await restoration.start_snapshots()
        await table.mark_ended([each for each in await entries() if expected[each.source_port]])

        await asyncio.to_thread(net.ovs.kill_vswitchd)
        await asyncio.to_thread(net.ovs.start_vswitchd)
        await agent.programmer.commit()  # waits until everything is back

        assert {each.source_port: bool(each.mark & ENDED_MARK.mask) for each in await entries()} == expected
        await eventually(stored, "the next agent would do the same", equals=expected)
