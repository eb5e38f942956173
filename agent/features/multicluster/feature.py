"""The Multicluster feature: forward traffic to and from other clusters through gateway Nodes."""

from __future__ import annotations

from agent.config import Settings
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.datapath.openflow.packetins import Category
from agent.datapath.pipeline.packet_in_flows import GATEWAY_PROBE_METER, meter
from agent.features.multicluster import saved
from agent.features.multicluster.guard import remove_guard
from agent.features.multicluster.wireguard import remove_encryption
from client.reflector import Reflector
from client.resources import CLUSTER_INFO_IMPORTS, GATEWAYS
from runtime.backoff import Backoff
from runtime.errors import ConfigurationError
from runtime.tasks import Supervisor
from runtime.timeouts import wait_for

GUARD_TIMEOUT = 10.0  # seconds that a new Pod waits until the other members are known


class Multicluster(Feature):
    gates = ("Multicluster",)

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.config.multicluster.is_enabled(settings.gates)

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        (agent.settings.run_dir / saved.FILE).unlink(missing_ok=True)
        backoff = Backoff()
        while agent.switch.programmer.has_unclaimed:  # stale flows would send unencrypted packets
            await backoff.wait()
        await remove_encryption(agent.host)
        await remove_guard()

    def __init__(self, agent: Agent) -> None:
        from agent.features.multicluster.controller import GatewayController

        super().__init__(agent)
        node, switch = agent.node, agent.switch
        if not node.ipv4 or all(ip.version != 4 for ip in node.transport_ips):
            raise ConfigurationError(
                f"multicluster.enableGateway requires IPv4, which Node {node.name} or its Pods lack. "
                "Use an IPv4 or dual-stack cluster, or set it to false."
            )
        self._namespace = agent.settings.config.multicluster.namespace or agent.settings.namespace
        self._controller = GatewayController(agent, self._namespace)
        switch.packet_ins.on(Category.GATEWAY_PROBE, self._controller.failover.prober.receive)
        if node.meters:
            switch.programmer.want_meter("multicluster", meter(GATEWAY_PROBE_METER, switch.packet_ins.rate))

    async def restore(self) -> None:
        await self._controller.restore()

    def switch_is_empty(self) -> None:
        self._controller.declare_static()

    def start(self, supervisor: Supervisor) -> None:
        controller, kube = self._controller, self.agent.kube
        gateways = Reflector(
            kube, GATEWAYS.path(namespace=self._namespace), controller.gateways, optional=True
        )
        peers = Reflector(
            kube, CLUSTER_INFO_IMPORTS.path(namespace=self._namespace), controller.peers, optional=True
        )
        supervisor.start("multicluster-gateways", gateways.run)
        supervisor.start("multicluster-peers", peers.run)
        supervisor.start("multicluster-pods", controller.pods.run)
        supervisor.start("multicluster", controller.loop.run)
        supervisor.start("multicluster-guard", controller.guard.loop.run)
        supervisor.start("multicluster-failover", controller.failover.loop.run)
        supervisor.start("multicluster-probes", controller.failover.prober.run)
        supervisor.start("multicluster-report", controller.reporter.loop.run)

    async def wait_synced(self) -> None:
        await self._controller.synced.wait()
        await self._controller.failover.settled.wait()

    async def before_traffic(self, pod_uid: str) -> bool:
        """Delay a Pod of a new or rebooted Node until the other members' ranges are guarded.

        Without encryption it starts after the timeout, so that the cluster does not depend on the ClusterSet.
        """
        try:
            await wait_for(self._controller.guarded.wait(), GUARD_TIMEOUT)
        except TimeoutError:
            return not self.agent.settings.config.multicluster.encrypted
        return True

    async def after_prune(self) -> None:
        self._controller.loop.trigger_now()
