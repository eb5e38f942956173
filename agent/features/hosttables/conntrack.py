"""Poll the size of the kernel's conntrack table, and of the userspace datapath's own."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path

from agent.datapath.pipeline import unixctl
from runtime import metrics
from runtime.health import Finding
from runtime.occupancy import Occupancy, describe

TOTAL = metrics.gauge(
    "antrea_agent_conntrack_total_connection_count", "All entries of the datapath's conntrack table."
)
MAXIMUM = metrics.gauge(
    "antrea_agent_conntrack_max_connection_count", "Maximum size of the datapath's conntrack table."
)

_SYSCTLS = Path("/proc/sys/net/netfilter")


class _Conntrack:
    component = "conntrack"
    name: str
    _remedy: str

    def __init__(self, export: bool) -> None:
        self._export = export
        self._occupancy = Occupancy(tolerance=0.01)
        self._limit = 0

    def _record(self, used: int, limit: int) -> None:
        self._limit = limit
        self._occupancy.update(used, limit)
        if self._export:
            TOTAL.set(used)
            MAXIMUM.set(limit)

    def findings(self) -> Iterator[Finding]:
        if severity := self._occupancy.severity:
            state = describe(severity, "new connections can be dropped")
            cause = f"The {self.name} {state}. Its limit is {self._limit:,} entries."
            remedy = f"Find the Pods that open many connections, or {self._remedy}."
            yield Finding(self.component, cause, remedy, severity)


class KernelConntrack(_Conntrack):
    """The host uses this table for NAT with either datapath. ``export`` makes it the source of the gauges."""

    name = "kernel's conntrack table"
    _remedy = "raise the sysctl net.netfilter.nf_conntrack_max on the Node"

    async def poll(self) -> None:
        """Raises OSError or ValueError."""
        self._record(*await asyncio.to_thread(_read_sysctls))


class UserspaceConntrack(_Conntrack):
    name = "conntrack table of Open vSwitch"
    _remedy = "raise the limit with ovs-appctl dpctl/ct-set-maxconns in the container antrea-ovs"

    def __init__(self, control: Callable[[], Path]) -> None:
        super().__init__(export=True)
        self._control = control

    async def poll(self) -> None:
        """Raises UnixctlError or ValueError."""
        used = await unixctl.call(self._control(), "dpctl/ct-get-nconns", unixctl.USERSPACE)
        limit = await unixctl.call(self._control(), "dpctl/ct-get-maxconns", unixctl.USERSPACE)
        self._record(int(used), int(limit))


def _read_sysctls() -> tuple[int, int]:
    try:
        used, limit = (int((_SYSCTLS / f"nf_conntrack_{name}").read_text()) for name in ("count", "max"))
    except FileNotFoundError:  # the module is not loaded, so there is no table
        return 0, 0
    return used, limit
