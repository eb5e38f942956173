"""The agent feature for hostNetworkAcceleration. ``flowtable`` is imported only if it is enabled."""

from __future__ import annotations

from agent.config import Settings
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.host.nft import Table
from agent.net.model import TrafficMode
from agent.net.wellknown import FLOWTABLE
from runtime.tasks import Supervisor


class HostNetworkAcceleration(Feature):
    gates = ("NFTablesHostNetworkMode",)  # only permits a value of hostNetworkMode: all rules use nftables

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        routed = settings.traffic_mode in (TrafficMode.NO_ENCAP, TrafficMode.HYBRID)
        return routed and settings.config.host_network_acceleration.enable is not False

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        if await (table := Table(FLOWTABLE)).exists():
            await table.remove()

    def __init__(self, agent: Agent) -> None:
        from agent.features.acceleration.flowtable import Flowtable

        super().__init__(agent)
        self._flowtable = Flowtable(agent.node, agent.nodes, agent.host)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("flowtable", self._flowtable.run)
