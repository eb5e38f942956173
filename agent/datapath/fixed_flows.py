"""Keep a short, constant list of flows on a bridge other than br-int, and remove all other flows."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from agent.datapath.openflow.codec import descriptions
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import FlowCommand, flow_desc_request, flow_mod
from agent.datapath.openflow.connection import Connection
from agent.datapath.openflow.monitor import ChangeMonitor
from agent.datapath.openflow.reconnect import keep_connected
from agent.datapath.repairs import Repairs

PAUSE = 2.0  # seconds between two repairs
POLL = 30.0  # seconds between comparisons, if OVS has no flow monitors


async def install(connection: Connection, flows: Sequence[Flow]) -> set[int]:
    """Send the difference between the bridge's flows and ``flows``. Return the tables that differed."""
    xid = connection.next_xid()
    parts = await connection.collect(xid, flow_desc_request(xid))
    found = [flow for part in parts for flow in descriptions.flows(part)]
    foreign = [flow for flow in found if not any(map(flow.same_as, flows))]
    missing = [flow for flow in flows if not any(map(flow.same_as, found))]
    for key in {flow.key for flow in foreign} - {flow.key for flow in missing}:  # the others are replaced
        connection.send(flow_mod(connection.next_xid(), FlowCommand.DELETE_STRICT, key))
    for flow in missing:
        connection.send(flow_mod(connection.next_xid(), FlowCommand.ADD, flow.key, flow.body, flow.cookie))
    await connection.barrier()
    return {flow.table for flow in (*foreign, *missing)}


async def keep_installed(socket: Path, flows: Sequence[Flow], repairs: Repairs) -> None:
    """Undo other programs' changes until cancelled. The bridge's owner reports a bridge that is missing."""
    await keep_connected(socket, lambda connection: _repair_changes(connection, flows, repairs))


async def _repair_changes(connection: Connection, flows: Sequence[Flow], repairs: Repairs) -> None:
    monitor = ChangeMonitor(connection)
    await monitor.start()
    await install(connection, flows)  # not a repair: a restarted vswitchd has no flows
    while True:
        with suppress(TimeoutError):
            async with asyncio.timeout(None if monitor.sees_flows else POLL):
                await monitor.changed.wait()
        monitor.changed.clear()
        if tables := await install(connection, flows):
            repairs.record({f"table {number}" for number in tables})
        await asyncio.sleep(PAUSE)
