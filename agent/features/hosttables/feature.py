"""The agent feature that polls the sizes of the conntrack and neighbor tables. It never dumps a table."""

from __future__ import annotations

from collections.abc import Iterator

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.datapath.pipeline.unixctl import UnixctlError
from agent.features.hosttables.conntrack import KernelConntrack, UserspaceConntrack
from agent.features.hosttables.neighbors import NeighborTable
from runtime.health import Finding, Outage, Severity
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

POLL = 10.0  # seconds
_CHECK_OVS = "Read the log of the container antrea-ovs. If its control socket is gone, restart Open vSwitch."


class HostTables(Feature):
    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        userspace = agent.node.userspace_datapath
        tables: list[KernelConntrack | UserspaceConntrack | NeighborTable] = [
            KernelConntrack(export=not userspace),
            *map(
                NeighborTable,
                sorted({ip.version for ip in agent.node.transport_ips + agent.node.gateway_ips}),
            ),
        ]
        if userspace:
            tables.append(UserspaceConntrack(lambda: agent.switch.programmer.restoration.control()))
        self._unreadable = {table: Outage() for table in tables}
        self._loop = ReconcileLoop("host-tables", self._poll, resync=POLL)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("host-tables", self._loop.run)

    async def on_ovs_restart(self) -> None:
        self._loop.trigger()

    def findings(self) -> Iterator[Finding]:
        for table, unreadable in self._unreadable.items():
            yield from table.findings()
            yield from unreadable.findings()

    async def _poll(self) -> None:
        for table, unreadable in self._unreadable.items():
            try:
                await table.poll()
            except (OSError, ValueError, UnixctlError) as error:
                cause = f"The size of the {table.name} is unknown: {error}."
                remedy = _CHECK_OVS if isinstance(table, UserspaceConntrack) else ""
                unreadable.update(Finding(table.component, cause, remedy, Severity.WARNING))
            else:
                unreadable.update(None)
