"""The TrafficControl agent feature."""

from __future__ import annotations

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.datapath.ovs import commands
from agent.datapath.ovs.ports import TRAFFIC_CONTROL
from runtime.tasks import Supervisor


class TrafficControl(Feature):
    gates = ("TrafficControl",)

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        bridge = agent.switch.bridge
        for port in list(bridge.ports()):
            if port.of_traffic_control:
                await bridge.delete_port(port.name)
        if TRAFFIC_CONTROL in bridge.external_ids:
            await bridge.database.transact(
                commands.set_bridge_external_ids(bridge.name, {TRAFFIC_CONTROL: None})
            )

    def __init__(self, agent: Agent) -> None:
        from agent.features.trafficcontrol.controller import Controller

        super().__init__(agent)
        self._controller = Controller(agent)

    async def restore(self) -> None:
        self._controller.restore()

    def start(self, supervisor: Supervisor) -> None:
        self._controller.start(supervisor.child("traffic-control"))

    async def wait_synced(self) -> None:
        await self._controller.synced.wait()

    async def before_traffic(self, pod_uid: str) -> bool:
        return await self._controller.admit(pod_uid)
