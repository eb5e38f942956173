"""The network of this node's pods: what the CNI plugin asks for, and what is there from before."""

from __future__ import annotations

from pathlib import Path

from agent.cni.attach import PodAttacher
from agent.cni.chained import ChainedAttacher
from agent.cni.conflist import publish_while_well
from agent.cni.ipam import HostLocalIPAM
from agent.cni.mirrorpods import MirrorPods
from agent.cni.pods import LocalPod, list_local_pods
from agent.cni.server import CNIServer
from agent.container.files import CONFIGURATIONS, CONFLIST
from agent.feature import Feature
from agent.policies.readiness import Readiness
from agent.shared import Agent
from runtime import log
from runtime.backoff import Backoff
from runtime.tasks import Supervisor
from runtime.timeouts import wait_for

logger = log.get("agent")

PATIENCE = 5.0  # seconds for the Kubernetes API to list this node's pods


class BeforeTraffic:
    """What CNI ADD waits for: the pod's policies, and then whatever a feature wants to be in force."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent

    async def wait(self, pod_uid: str, timeout: float) -> Readiness:
        readiness = await self._agent.policies.readiness.wait(pod_uid, timeout)
        if readiness is not Readiness.TIMED_OUT:
            for feature in self._agent.every(Feature):
                if not await feature.before_traffic(pod_uid):
                    return Readiness.TIMED_OUT
        return readiness


class Pods(Feature):
    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        value, node = agent.settings.config, agent.node
        attacher = (ChainedAttacher if node.traffic_mode.chained else PodAttacher)(
            node=node,
            bridge=agent.switch.bridge,
            interfaces=agent.interfaces,
            ipam=HostLocalIPAM(Path(value.cni_data_dir) / "antrea", node.pod_cidrs),
            netlink=agent.host,
            connectivity=agent.switch.pods,
            programmer=agent.switch.programmer,
            readiness=BeforeTraffic(agent),
            mirrors=MirrorPods(agent.kube),
            policy_wait_timeout=value.policy_wait_timeout,
            disable_tx_checksum_offload=value.disable_tx_checksum_offload,
        )
        self._server = CNIServer(
            agent.settings.cni_socket, attacher, agent.interfaces, netns_prefix=value.host_proc_path_prefix
        )

    async def restore(self) -> None:
        await self._server.restore(await self._list())
        self.agent.supervisor.on_close("the CNI server", self._server.stop)
        await self._server.start()

    async def _list(self) -> list[LocalPod] | None:
        """This node's pods; None where the API does not say, or not soon: a restart does not wait for it."""
        try:
            return await wait_for(list_local_pods(self.agent.kube, self.agent.node.name), PATIENCE)
        except TimeoutError:
            logger.warning("The Kubernetes API does not answer: all pods that are attached stay")
            return None

    def start(self, supervisor: Supervisor) -> None:
        self._server.ready.set()
        settings = self.agent.settings
        if (staged := settings.run_dir / CONFLIST).exists():
            published = Path("/", settings.config.host_proc_path_prefix, CONFIGURATIONS, CONFLIST)
            supervisor.start("conflist", lambda: publish_while_well(staged, published, self._problem))

    def _problem(self) -> str | None:
        if not self.agent.switch.programmer.has_flows:
            return "ovs-vswitchd does not answer; see the log of antrea-ovs"
        return self.agent.underlay.problem if self.agent.underlay else None

    async def removed(self) -> None:
        """Only now may others have the port numbers of pods that are gone."""
        if not await self._server.discard_stale():
            self.agent.supervisor.start("stale-pods", self._discard_later)

    async def _discard_later(self) -> None:
        """No DEL may ever come for them."""
        backoff = Backoff()
        await backoff.wait()
        while not await self._server.discard_stale():
            await backoff.wait()
