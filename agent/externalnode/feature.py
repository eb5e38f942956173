"""On a machine outside of the cluster, its own interface is what policies apply to."""

from __future__ import annotations

from agent.config import Settings
from agent.feature import Feature
from agent.shared import Agent
from runtime.tasks import Supervisor


class ExternalNode(Feature):
    gates = ("ExternalNode",)
    on_external_nodes = True

    @classmethod
    def wanted(cls, settings: Settings) -> bool:
        return settings.external

    def __init__(self, agent: Agent) -> None:
        from agent.externalnode.controller import ExternalNodeController

        super().__init__(agent)
        self._controller = ExternalNodeController(agent)

    async def restore(self) -> None:
        await self._controller.restore()

    def start(self, supervisor: Supervisor) -> None:
        self._controller.start(supervisor)
