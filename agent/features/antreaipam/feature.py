"""The agent features AntreaIPAM and bridging mode. Their code is imported only when they are enabled."""

from __future__ import annotations

from typing import TYPE_CHECKING

from agent.config import Settings
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.providers import BridgingProvider, IPAMPluginProvider
from agent.datapath.pipeline.results import ProgrammerError
from agent.net.wellknown import BRIDGING_PORT
from runtime.health import Severity
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

if TYPE_CHECKING:
    from agent.core.ippools import Owner

LEAK_CHECK_INTERVAL = 180.0  # seconds; longer than a CNI ADD can take


class AntreaIPAM(Feature, IPAMPluginProvider):
    gates = ("AntreaIPAM",)

    def __init__(self, agent: Agent) -> None:
        from agent.core.ippools import PoolAllocator, PoolError
        from agent.features.antreaipam.plugin import IPAMPlugin

        super().__init__(agent)
        self.allocator = PoolAllocator(agent.kube, agent.node.name, self._is_in_use)
        self.ipam_plugin = IPAMPlugin(self.allocator).handle
        self._leak_check = ReconcileLoop(
            "ippool-leaks",
            lambda: self.allocator.release_leaked(self._is_in_use),
            expected=(PoolError,),
            resync=LEAK_CHECK_INTERVAL,
            severity=Severity.WARNING,
        )

    def _is_in_use(self, owner: Owner) -> bool:
        interfaces = self.agent.interfaces
        if interfaces.by_container(owner.container_id):
            return True
        # Another CNI plugin may provide all of a Pod's interfaces. The controller covers such Pods.
        return bool(owner.ifname) and not interfaces.for_pod(owner.namespace, owner.pod)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("ippool-leaks", self._leak_check.run)


class Bridging(Feature, BridgingProvider):
    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.config.enable_bridging_mode

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        if agent.switch.bridge.port(BRIDGING_PORT) is not None:
            from agent.features.antreaipam.uplink import remove_uplink

            await remove_uplink(agent)

    def __init__(self, agent: Agent) -> None:
        from agent.features.antreaipam.flows import BridgingFlows
        from agent.features.antreaipam.pods import PoolPods
        from agent.features.antreaipam.ranges import PoolRanges
        from agent.features.antreaipam.routes import PodRoutes
        from agent.features.antreaipam.uplink import Uplink

        super().__init__(agent)
        ipam = agent.find(AntreaIPAM)
        assert ipam is not None  # the configuration requires the gate
        self._uplink, self._routes, self._ranges = Uplink(agent), PodRoutes(agent), PoolRanges(agent.kube)
        self.pool_networks = self._ranges
        self.pool_pods = PoolPods(agent.kube, ipam.allocator, self._uplink.is_address_used)
        self._flows = agent.switch.pods.bridged = BridgingFlows(agent.switch.programmer, agent.node)
        self._host_flows = ReconcileLoop("bridging-host", self._commit, expected=(ProgrammerError,))
        agent.local_addresses.on_change(self._declare_host_flows)
        self._declare_host_flows()

    def _declare_host_flows(self) -> None:
        local = self.agent.local_addresses
        self._flows.set_host_addresses(local.assigned, local.announced)
        self._host_flows.trigger()

    async def _commit(self) -> None:
        await self.agent.switch.programmer.commit()

    def is_pool_ip(self, packed: bytes) -> bool:
        return packed in self._ranges

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("bridging-uplink", self._uplink.run)
        supervisor.start("bridging-routes", self._routes.loop.run)
        supervisor.start("bridging-host", self._host_flows.run)
        supervisor.start("ippools-watch", self._ranges.reflector.run)

    async def on_ovs_restart(self) -> None:
        self._uplink.loop.trigger_now()
        self._routes.loop.trigger_now()
