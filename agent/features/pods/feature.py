"""The agent feature that serves CNI requests and recovers existing Pod interfaces."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from agent.core.cni.attach import PodAttacher
from agent.core.cni.chained import ChainedAttacher
from agent.core.cni.conflist import publish_while_well
from agent.core.cni.dependencies import listed
from agent.core.cni.history import AddressHistory
from agent.core.cni.ipam import HostLocalIPAM
from agent.core.cni.mirrorpods import MirrorPods
from agent.core.cni.offline import OfflineGate
from agent.core.cni.pods import LocalPod, list_local_pods
from agent.core.cni.runtimecheck import RuntimeCheck
from agent.core.cni.secondary import SecondaryInterfaces
from agent.core.cni.server import CNIServer
from agent.core.conntrack.pods import PodConnections
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.policies import isolation
from agent.core.policies.readiness import Readiness
from agent.core.providers import BridgingProvider, CNIProvider, IPAMPluginProvider
from agent.features.pods.claims import PodClaims
from agent.features.pods.deleted import DeletedPods
from agent.features.pods.hold_report import HoldCollector, hold_findings
from agent.host import containerruntime
from agent.host.files import CONFIGURATIONS, CONFLIST
from agent.host.foreign_addresses import ForeignAddresses
from apis.antrea.agentinfos import AgentCondition
from runtime import log
from runtime.backoff import Backoff
from runtime.health import Finding
from runtime.occupancy import Occupancy, describe
from runtime.pool_metrics import PoolCollector
from runtime.tasks import OnCrash, Supervisor
from runtime.timeouts import wait_for

logger = log.get("agent")

PATIENCE = 5.0  # seconds for the Kubernetes API to list this node's pods
_POOL_METRICS = PoolCollector("antrea_agent_pod_cidr", kind="Node's Pod CIDR")


class BeforeTraffic:
    """Delays CNI ADD until the Pod's policies are realized and all ``before_traffic`` hooks have run."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent

    async def wait(self, pod_uid: str, timeout: float) -> Readiness:
        readiness = await self._agent.policies.readiness.wait(pod_uid, timeout)
        if readiness is not Readiness.TIMED_OUT:
            for feature in self._agent.every(Feature):
                if not await feature.before_traffic(pod_uid):
                    return Readiness.TIMED_OUT
        return readiness


class Pods(Feature, CNIProvider):
    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        value, node = agent.settings.config, agent.node
        offline = None
        if value.new_pods_without_controller == "Wait":
            offline = OfflineGate(
                agent.kube,
                agent.settings.namespace,
                agent.policies.readiness,
                agent.policies.cache.policies.values,
                lambda: agent.policies.synced.is_set() or agent.policies.disk.has_state,
            )
        ipam = HostLocalIPAM(Path(value.cni_data_dir) / "antrea", node.pod_cidrs, ForeignAddresses())
        self._ipam = ipam
        self._history = AddressHistory(agent.settings.state_dir, ipam)
        agent.interfaces.subscribe(lambda _: self._history.loop.trigger())
        self._occupancy = {str(cidr): Occupancy() for cidr in node.pod_cidrs}
        if not node.traffic_mode.chained:
            _POOL_METRICS.usage = ipam.usage
            self.metric_collectors = [_POOL_METRICS]
        self._claims = PodClaims(agent, ipam)
        self.metric_collectors = [*self.metric_collectors, HoldCollector(lambda: self._claims.held)]
        bridging, pools = agent.find(BridgingProvider), agent.find(IPAMPluginProvider)
        self._attacher = (ChainedAttacher if node.traffic_mode.chained else PodAttacher)(
            node=node,
            bridge=agent.switch.bridge,
            interfaces=agent.interfaces,
            ipam=ipam,
            netlink=agent.host,
            connectivity=agent.switch.pods,
            programmer=agent.switch.programmer,
            readiness=BeforeTraffic(agent),
            mirrors=MirrorPods(agent.kube),
            offline=offline,
            pools=bridging.pool_pods if bridging else None,
            policy_wait_timeout=value.policy_wait_timeout,
            disable_tx_checksum_offload=value.disable_tx_checksum_offload,
            claims=self._claims,
            wait_enforced=agent.switch.programmer.wait_enforced,
            connections=PodConnections(agent.conntrack),
        )
        self.chained = self._attacher if isinstance(self._attacher, ChainedAttacher) else None
        self.port_locks = self._attacher.port_locks
        self._server = CNIServer(
            agent.settings.cni_socket,
            self._attacher,
            agent.interfaces,
            netns_prefix=value.host_proc_path_prefix,
            ipam_plugin=pools.ipam_plugin if pools else None,
        )
        self._server.node_problem = self._node_problem
        agent.conditions.append(self._health)

    def findings(self) -> Iterator[Finding]:
        yield from hold_findings(self._claims.held)
        for cidr, used, total in self._ipam.usage():
            if severity := self._occupancy[cidr].update(used, total):
                state = describe(severity, "new Pods cannot start")
                yield Finding(
                    "pod-cidr",
                    f"The Node's Pod CIDR {cidr} {state}. It has {total:,} addresses for Pods.",
                    "Move Pods to other Nodes, and set the kubelet's maxPods below that number.",
                    severity,
                )

    def _node_problem(self) -> str | None:
        return self.agent.own_node.problem if self.agent.own_node else None

    def _health(self) -> dict[str, str]:
        condition = {"type": AgentCondition.HEALTHY, "status": "False"}
        if problem := self._node_problem():
            return condition | {"reason": "NodeChanged", "message": problem}
        if pods := sorted("/".join(each.key) for each in self._attacher.disconnected):
            message = (
                "These Pods have no network, because their addresses are no longer in the Node's Pod CIDR: "
                f"{listed(pods)}. Delete them."
            )
            return condition | {"reason": "PodCIDRChanged", "message": message}
        return condition | {"status": "True"}

    async def restore(self) -> None:
        await self._history.restore()
        await self._server.restore(await self._list())
        await self._claims.restore()
        self._deleted = DeletedPods(self.agent)
        self.agent.supervisor.on_close("the CNI server", self._server.stop)
        await self._server.start()

    async def _list(self) -> list[LocalPod] | None:
        """List this Node's Pods. Return None if the API fails or is slow, so that startup can continue."""
        try:
            return await wait_for(list_local_pods(self.agent.kube, self.agent.node.name), PATIENCE)
        except TimeoutError:
            logger.warning("Timed out listing this Node's Pods; keeping all existing Pod interfaces")
            return None

    def switch_is_empty(self) -> None:
        if not (programmer := self.agent.switch.programmer).kept_flows:
            isolation.isolate(programmer, self._claims.with_unknown_holds(), "holds")

    def start(self, supervisor: Supervisor) -> None:
        programmer = self.agent.switch.programmer
        supervisor.start(
            "unknown-holds", lambda: isolation.release(programmer, self._claims.wait_synced, "holds")
        )
        self._server.secondary = self.agent.find(SecondaryInterfaces)
        self._deleted.start(supervisor)
        self._claims.start(supervisor)
        supervisor.start("address-history", self._history.loop.run)
        self._server.ready.set()
        settings = self.agent.settings
        runtime = containerruntime.find(Path("/", settings.config.host_proc_path_prefix, "proc"))
        check = RuntimeCheck(runtime, settings.run_dir)
        if (staged := settings.run_dir / CONFLIST).exists():
            published = Path("/", settings.config.host_proc_path_prefix, CONFIGURATIONS, CONFLIST)
            supervisor.start(
                "conflist", lambda: publish_while_well(staged, published, self._problem, check.is_installed)
            )
        self.agent.conditions.append(check.condition)
        supervisor.start("container-runtime", lambda: check.run(self._problem), OnCrash.RESTART)

    async def wait_synced(self) -> None:
        await self._deleted.synced.wait()
        await self._claims.wait_synced()

    def _problem(self) -> str | None:
        if not self.agent.switch.programmer.has_flows:
            return "ovs-vswitchd does not answer; see the log of antrea-ovs"
        underlay = self.agent.underlay if self.agent.needs_underlay else None
        return self._node_problem() or (underlay.problem if underlay else None)

    async def after_prune(self) -> None:
        """Delete stale Pod interfaces. Their flows are gone now, so their port numbers can be reused."""
        if not await self._server.discard_stale():
            self.agent.supervisor.start("stale-pods", self._discard_later)

    async def _discard_later(self) -> None:
        """Retry deleting stale interfaces, because no CNI DEL may ever arrive for them."""
        backoff = Backoff()
        await backoff.wait()
        while not await self._server.discard_stale():
            await backoff.wait()
