"""The agent feature that applies policies to the interface of a machine outside the cluster."""

from __future__ import annotations

from agent.config import Settings
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.providers import PolicyBypass
from agent.net.model import PolicyRule
from runtime.health import Finding
from runtime.tasks import Supervisor


class ExternalNode(Feature, PolicyBypass):
    gates = ("ExternalNode",)
    on_external_nodes = True

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.external

    def __init__(self, agent: Agent) -> None:
        from agent.features.externalnode.controller import ExternalNodeController

        super().__init__(agent)
        self._controller = ExternalNodeController(agent)

    def bypass_rules(self) -> list[PolicyRule]:
        return self._controller.bypass_rules

    def findings(self) -> list[Finding]:
        return self._controller.incident.findings()

    async def restore(self) -> None:
        await self._controller.restore()

    def start(self, supervisor: Supervisor) -> None:
        self._controller.start(supervisor)
