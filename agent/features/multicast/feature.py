"""The Multicast feature's lifecycle hooks. The implementation is imported only when it is needed."""

from __future__ import annotations

from agent.config import Settings
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.providers import RuleCounters
from agent.net.model import PolicyRule
from runtime.errors import ConfigurationError
from runtime.tasks import Supervisor

DIRECTORY = "multicast"  # in runDir


class Multicast(Feature, RuleCounters):
    gates = ("Multicast",)

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.config.multicast.is_enabled(settings.gates)

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        directory = agent.settings.run_dir / DIRECTORY
        if directory.exists():
            from agent.features.multicast.host import clean_up

            await clean_up(agent.host, directory)

    def __init__(self, agent: Agent) -> None:
        from agent.features.multicast.controller import MulticastController

        super().__init__(agent)
        if not agent.node.ipv4:
            raise ConfigurationError(
                f"Multicast needs IPv4, and Node {agent.node.name} has no IPv4 podCIDR: "
                "set multicast.enable to false."
            )
        self._controller = MulticastController(agent, agent.settings.run_dir / DIRECTORY)
        self.api_handlers = {"/podmulticaststats": self._controller.statistics.pod_statistics}

    async def restore(self) -> None:
        await self._controller.restore()

    def start(self, supervisor: Supervisor) -> None:
        self._controller.start(supervisor)

    async def wait_synced(self) -> None:
        await self._controller.wait_synced()

    async def on_ovs_restart(self) -> None:
        self._controller.resynchronize()

    def take_counts(self) -> list[tuple[PolicyRule, int, int]]:
        return self._controller.policy.take_counts()
