"""The agent feature for the host's firewall, host ports and EKS, and their condition HostNetworkReady."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.features.hostnetwork import eks
from agent.features.hostnetwork.firewall import FirewallController
from agent.features.hostnetwork.hostports import HostPorts
from agent.host import containerruntime
from agent.host.firewall import nftables
from agent.host.nft import Table
from apis.antrea.agentinfos import AgentCondition
from runtime import log
from runtime.health import Finding
from runtime.tasks import Supervisor

logger = log.get(__name__)


class HostNetwork(Feature):
    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._problems: dict[str, list[str]] = {}  # by reporter
        self._firewall = FirewallController(agent, self._report)
        self._marks = None
        if os.environ.get("ANTREA_CLOUD_EKS", "").lower() in ("1", "t", "true"):
            # Egress uses the plugin's mark bit too, but only in the modes with tunnels.
            if agent.node.traffic_mode.chained:
                self._marks = eks.ConnectionMarks(agent.node.gateway_name, agent.host.watch, self._report)
                self.host_tables = (eks.TABLE,)
            else:
                logger.warning("ANTREA_CLOUD_EKS has no effect unless trafficEncapMode is networkPolicyOnly")

    def start(self, supervisor: Supervisor) -> None:
        self._firewall.start(supervisor)
        if saved := self.agent.rules.saved:
            saved.on_problems = lambda problems: self._report("saved-node-policies", problems)
            if saved.problem:
                saved.on_problems([saved.problem])
        supervisor.start("eks", self._marks.loop.run if self._marks else _remove_marks)
        proc = Path("/", self.agent.settings.config.host_proc_path_prefix, "proc")
        if runtime := containerruntime.find(proc):
            supervisor.start("host-ports", HostPorts(runtime, self.agent.interfaces, self._report).loop.run)

    def findings(self) -> list[Finding]:
        return self._firewall.incident.findings()

    def _report(self, reporter: str, problems: list[str]) -> None:
        if not self._problems:  # a Node without a firewall has no such condition
            self.agent.conditions.append(self._condition)
        for problem in problems:
            if problem not in self._problems.get(reporter, ()):
                logger.error("%s", problem)
        self._problems[reporter] = problems

    def _condition(self) -> dict[str, str]:
        message = " ".join(problem for problems in self._problems.values() for problem in problems)
        failure = {"status": "False", "reason": "HostRules", "message": message} if message else {}
        return {"type": AgentCondition.HOST_NETWORK, "status": "True", **failure}


async def _remove_marks() -> None:
    if await asyncio.to_thread(nftables.has_table, *eks.TABLE.split()):
        await Table(eks.TABLE).remove()
