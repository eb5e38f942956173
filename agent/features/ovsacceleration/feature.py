"""The agent feature that completes and checks the mode that ``core/nodes/acceleration.py`` has entered."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from pathlib import Path

from agent.config import Settings
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.nodes.acceleration import AccelerationSwitch, Outcome
from agent.host.vswitchd import RECEIVE_BUFFER, OffloadFiles
from agent.net.model import Acceleration
from runtime import log
from runtime.health import Finding, Severity
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

COMPONENT = "ovs-acceleration"
MIN_RECEIVE_BUFFER = 4 << 20  # bytes; the default holds only three large packets
RESYNC = 60.0  # seconds


class OVSAcceleration(Feature):
    """Gives running Pods their offloads. Restarts the agent when ovs-vswitchd allows another mode, because
    ``NodeConfig`` is constant.
    """

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.config.acceleration is not Acceleration.NONE

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        configured, ipv6 = (
            agent.settings.config.acceleration,
            any(ip.version == 6 for ip in agent.node.gateway_ips),
        )
        self._switch = AccelerationSwitch(configured, agent.switch.bridge, agent.host, ipv6=ipv6)
        self._files = OffloadFiles(agent.switch.database.run_dir)
        self._buffers: Finding | None = None
        self._retry: float | None = 0.5  # seconds, until all running Pods have their offloads
        self._loop = ReconcileLoop(COMPONENT, self._check, expected=(OSError,), resync=RESYNC)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start(COMPONENT, self._loop.run)

    async def on_ovs_restart(self) -> None:
        self._loop.trigger_now()

    def findings(self) -> Iterable[Finding]:
        if problem := self.agent.node.acceleration_problem:
            cause, _, remedy = problem.partition(". ")
            yield Finding(COMPONENT, f"The Node is not accelerated: {cause}.", remedy, Severity.WARNING)
        if self._buffers:
            yield self._buffers

    async def _check(self) -> float | None:
        node = self.agent.node
        if await self._switch.check() != Outcome(node.acceleration, node.acceleration_problem):
            logger.warning("Open vSwitch has changed, so the agent restarts to apply ovsAcceleration again")
            self.agent.supervisor.request_restart()
        elif node.acceleration is Acceleration.SEGMENTATION_OFFLOAD:
            self._buffers = await asyncio.to_thread(check_buffers, RECEIVE_BUFFER, self._files.enabled)
            if self._retry is not None:  # a Pod cannot get them before its AF_XDP port is gone
                self._retry = None if await self._switch.offload_pods() else min(2 * self._retry, RESYNC)
            return self._retry
        return None


def check_buffers(sysctl: Path, at_start: Path) -> Finding | None:
    """Check the sysctl, and its value when ovs-vswitchd started: a socket keeps the size that it got."""
    remedy = f"Set it to {MIN_RECEIVE_BUFFER} or more on the Node, and then restart its antrea-ovs Pod."
    try:
        present = int(sysctl.read_text())
        initial = int(at_start.read_text())
    except (OSError, ValueError):
        cause = "The sysctl net.core.rmem_default of ovs-vswitchd's sockets is unknown, and was not checked."
        return Finding(COMPONENT, cause, remedy, Severity.WARNING)
    if min(present, initial) >= MIN_RECEIVE_BUFFER:
        return None
    value = f"is {present}"
    if present >= MIN_RECEIVE_BUFFER:
        value, remedy = f"was {initial} when ovs-vswitchd started", "Restart the Node's antrea-ovs Pod."
    cause = (
        f"The sysctl net.core.rmem_default {value}, so Open vSwitch drops bursts of large packets and "
        "segmentation offload gains less."
    )
    return Finding(COMPONENT, cause, remedy, Severity.WARNING)
