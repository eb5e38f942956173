"""The agent feature that gives Pods secondary interfaces."""

from __future__ import annotations

from agent.config import Settings
from agent.core.cni.requests import Request
from agent.core.cni.secondary import SecondaryInterfaces
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.datapath.ovs.ports import SECONDARY, TYPE
from runtime.tasks import Supervisor

STATE = "secondary-network"  # in the run directory


class SecondaryNetwork(Feature, SecondaryInterfaces):
    gates = ("SecondaryNetwork", "AntreaNodeConfig")

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.gates.enabled("SecondaryNetwork")

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        """Remove the bridge and release its uplinks. Pods keep their disconnected interfaces."""
        database = agent.switch.bridge.database  # it may outlive the run directory
        types = (
            row["external_ids"].get(TYPE) for table in ("Bridge", "Port") for row in database.rows(table)
        )
        if (agent.settings.run_dir / STATE).exists() or SECONDARY in types:
            from agent.features.secondarynetwork.bridge import SecondaryBridge

            await SecondaryBridge(agent.switch.bridge, agent.host, ()).apply(None)

    def __init__(self, agent: Agent) -> None:
        from agent.features.secondarynetwork.controller import SecondaryNetworkController

        super().__init__(agent)
        self._controller = SecondaryNetworkController(agent, agent.settings.run_dir / STATE)

    async def restore(self) -> None:
        await self._controller.restore()

    def start(self, supervisor: Supervisor) -> None:
        self._controller.start(supervisor)

    async def attach(self, request: Request) -> None:
        await self._controller.attach(request)

    async def detach(self, container_id: str) -> None:
        await self._controller.detach(container_id)
