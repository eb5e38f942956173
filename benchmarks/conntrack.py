"""Measure the conntrack reconciler with a full table: ``python -m benchmarks.conntrack`` (root).

250,000 UDP entries lead from 100 local Pods through 100 Services to 1,000 endpoints. The rows time one
correction on each datapath's table, without the wait for Open vSwitch's cached flows:

    endpoint removed   a scan that deletes the 250 entries of one endpoint
    quarantine         a scan that ends the 2,500 connections of one Pod
    new Pod            the flush of one address in CNI ADD

``longest step ms`` is the longest CPU time for which the event loop was blocked.
"""

from __future__ import annotations

import asyncio
import gc
import tempfile
import time
from collections.abc import Awaitable, Iterator
from dataclasses import replace
from ipaddress import IPv4Address, ip_network
from pathlib import Path
from typing import Any

from agent.core.conntrack.entries import Table
from agent.core.conntrack.pods import PodConnections
from agent.core.conntrack.policies import DeniedConnections
from agent.core.conntrack.reconciler import ConntrackReconciler
from agent.core.conntrack.userspace import UserspaceTable
from agent.core.interfaces import InterfaceStore
from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.connection import Connection
from agent.datapath.pipeline import conntrack as snapshot
from agent.datapath.pipeline import registers as r
from agent.features.egress.connections import EgressConnections
from agent.features.egress.usage import Usage
from agent.features.proxy.connections import ServiceConnections
from agent.features.proxy.model import BalancedPort, Endpoint, Frontend, FrontendType, PortKey
from agent.net.model import Action, Direction, PodInterface, PolicyReference, PolicyRule, Precedence
from benchmarks import common
from benchmarks.steps import Clock
from tests.agent.conntrack.tables import create, entry
from tests.agent.proxy.hostworld import NODE
from tests.support.ovs import OpenVSwitch, unique
from tests.support.podnet import inside

ENTRIES, PODS, SERVICES, ENDPOINTS = 250_000, 100, 100, 10
POD, SERVICE, ENDPOINT = map(IPv4Address, ("10.10.0.2", "10.96.0.1", "10.11.0.0"))
MARK = r.SERVICE_MARK.mask | r.FROM_POD
LONG_TIMEOUTS = f"""
    --id=@p create CT_Timeout_Policy timeouts:udp_first=600 -- --id=@z create CT_Zone timeout_policy=@p
    -- --id=@d create Datapath datapath_version=0 ct_zones:{r.ZONE[4]}=@z
    -- set Open_vSwitch . datapaths:netdev=@d
"""
DATAPATHS, CHANGES = ("kernel", "userspace"), ("endpoint removed", "quarantine", "new Pod")
ROWS = [f"{datapath}: {change}" for datapath in DATAPATHS for change in CHANGES]
COLUMNS = ("row", "entries", "corrected", "s", "longest step ms")


def connections() -> Iterator[tuple[IPv4Address, int, IPv4Address, IPv4Address]]:
    """Yield the client, its port, the Service and the endpoint."""
    for number in range(common.size(ENTRIES, smoke=2_000)):
        endpoint = number % (SERVICES * ENDPOINTS)
        client, port = number * PODS // ENTRIES, 1024 + number % 60_000
        yield POD + client, port, SERVICE + endpoint // ENDPOINTS, ENDPOINT + endpoint


def service(number: int, first: int = 0) -> dict[PortKey, BalancedPort]:
    endpoints = tuple(Endpoint(ENDPOINT + number * ENDPOINTS + each, 53) for each in range(first, ENDPOINTS))
    port = BalancedPort("UDP", (Frontend(FrontendType.CLUSTER_IP, SERVICE + number, 53),), endpoints)
    return {PortKey("default", f"service-{number}", "", 4): port}


async def fill_userspace(connection: Connection) -> None:
    for number, (client, port, ip, endpoint) in enumerate(connections()):
        nat = a.nat(target=str(endpoint), port=53)
        one = snapshot.Connection("udp", client, ip, port, 53, r.ZONE[4], MARK, 0, nat)
        connection.send(snapshot.restoring_message(connection.next_xid(), one))
        if number % 1000 == 0:
            await connection.barrier()
    await connection.barrier()


async def measured(ovs: OpenVSwitch, datapath: str) -> dict[str, dict[str, Any]]:
    connection = await Connection.open(ovs.bridge("br-int").removeprefix("unix:"))

    def send(message: Any) -> bool:
        connection.send(message(connection.next_xid()))
        return True

    userspace = UserspaceTable(lambda: ovs.vswitchd_control, send) if datapath == "userspace" else None
    reconciler = ConntrackReconciler(userspace)
    table: Table = userspace or reconciler.kernel
    if userspace:
        ovs.vsctl(*LONG_TIMEOUTS.split())
        await fill_userspace(connection)
    else:
        create(entry(f"{c}:{port}", f"{ip}:53", f"{e}:53", mark=MARK) for c, port, ip, e in connections())
    pod = PodInterface("", "default", "", "", "", (), 0)
    interfaces = InterfaceStore(
        replace(pod, name=str(number), ips=(POD + number,), ofport=10 + number) for number in range(PODS)
    )
    services, denied = ServiceConnections(reconciler), DeniedConnections(reconciler, NODE, interfaces)
    for number in range(SERVICES):
        services.apply(service(number))
    no_egress = Usage(NODE.name)
    EgressConnections(reconciler, interfaces, lambda: [no_egress]).applied(no_egress, (), ())
    reconciler.note_synced()
    clock, found = Clock(), {}
    clock.start(turns=False)

    async def valid() -> int:
        await connection.barrier()
        return sum([not each.mark & r.ENDED_MARK.mask async for batch in table.scan() for each in batch])

    async def timed(change: str, correction: Awaitable[None]) -> None:
        before = await valid()
        gc.collect()
        await asyncio.sleep(0)
        clock.reset()
        began = time.perf_counter()
        await correction
        row = {"entries": before, "s": time.perf_counter() - began}
        await asyncio.sleep(0)
        row["longest step ms"] = max(clock.steps) * 1000
        found[f"{datapath}: {change}"] = row | {"corrected": before - await valid()}

    services.apply(service(0, first=1))
    await timed(CHANGES[0], reconciler.scan())
    ends = frozenset([POD]), frozenset([ip_network("0.0.0.0/0")])
    rule = PolicyRule("q", PolicyReference("", "", "q", ""), Direction.EGRESS, *ends, action=Action.DROP)
    denied.note_rule("q", replace(rule, precedence=Precedence(50, 1, 0), ends_connections=True), 2)
    await timed(CHANGES[1], reconciler.scan())
    await timed(CHANGES[2], PodConnections(reconciler).flush([POD + PODS]))
    await connection.close()
    return found


def main() -> None:
    arguments = common.parser("Corrections of a full conntrack table.", ROWS).parse_args()
    rows, found = common.chosen(ROWS, arguments.only), {}
    for datapath in dict.fromkeys(row.partition(":")[0] for row in rows):
        common.Progress()(datapath)
        with tempfile.TemporaryDirectory() as directory, OpenVSwitch(Path(directory), unique("aobc")) as ovs:
            ovs.vsctl("add-br", "br-int", "--", "set", "bridge", "br-int", "datapath_type=netdev")
            with inside(ovs.namespace.path):
                found |= asyncio.run(measured(ovs, datapath))
    common.finish("Conntrack corrections", COLUMNS, [{"row": row, **found[row]} for row in rows], arguments)


if __name__ == "__main__":
    main()
