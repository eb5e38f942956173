"""The agent feature that sets conntrack's timeouts and table size in place of kube-proxy."""

from __future__ import annotations

import asyncio
import os

from agent.config import Settings
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.problems import Problem, ProblemReporter
from agent.datapath.ovs import commands
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import unixctl
from agent.features.conntracksettings import sysctls
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop, Retry

RESYNC = 60.0  # seconds

_ZONES = (*r.ZONE.values(), *r.SNAT_ZONE.values())
# The userspace datapath applies tcp_fin_wait while one side has closed, and ignores tcp_close_wait.
_TIMEOUTS = {"tcp_established": sysctls.ESTABLISHED_TIMEOUT, "tcp_fin_wait": sysctls.CLOSE_WAIT_TIMEOUT}
_IGNORED = "tcp_close_wait"


class ConntrackSettings(Feature):
    """Raises the settings of the kernel's conntrack, and of the userspace datapath's own."""

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        proxy = settings.config.antrea_proxy
        return proxy.proxy_all and proxy.balances(settings.gates)

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._size = sysctls.table_size(os.cpu_count() or 1)
        self._events = ProblemReporter(agent.kube, agent.node.name, "conntrack-settings-events", "v1", "Node")
        self._loop = ReconcileLoop(
            "conntrack-settings",
            self._reconcile,
            expected=(DatabaseError, unixctl.UnixctlError),
            resync=RESYNC,
        )

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("conntrack-settings", self._loop.run)
        supervisor.start("conntrack-settings-events", self._events.run)

    async def on_ovs_restart(self) -> None:
        self._loop.trigger_now()  # vswitchd does not store its limit

    async def _reconcile(self) -> None:
        node, switch = self.agent.node, self.agent.switch
        notes = await asyncio.to_thread(sysctls.raise_sysctls, self._size)
        self._events.update({Problem(node.name, node.name, "ConntrackSettingTooLow", each) for each in notes})
        if node.userspace_datapath:
            await switch.database.transact(commands.raise_conntrack_timeouts("netdev", _ZONES, _TIMEOUTS))
            control = switch.programmer.restoration.control()
            if int(await unixctl.call(control, "dpctl/ct-get-maxconns", unixctl.USERSPACE)) < self._size:
                await unixctl.call(control, "dpctl/ct-set-maxconns", unixctl.USERSPACE, str(self._size))
            if not await self._timeouts_apply():
                await switch.database.transact(commands.vary_conntrack_timeout("netdev", _ZONES, _IGNORED))
                raise Retry(cause="Open vSwitch does not apply the timeout policies of its conntrack zones")

    async def _timeouts_apply(self) -> bool:
        """Return whether ovs-vswitchd uses the zones' timeout policies.

        From version 3.3 on, it ignores a policy until that changes, also after a restart.
        """
        commits = ",".join(f"ct(commit,zone={zone})" for zone in _ZONES)
        control, bridge = self.agent.switch.programmer.restoration.control(), self.agent.switch.bridge.name
        trace = await unixctl.call(control, "ofproto/trace-packet-out", bridge, "tcp", commits)
        return trace.rpartition("Datapath actions:")[2].count("timeout=") == len(_ZONES)
