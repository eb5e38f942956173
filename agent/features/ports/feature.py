"""The agent feature that notices damage to the bridge and its ports, and queues their repair."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial

from agent.core.cni.mirrorpods import is_static
from agent.core.cni.pods import uid_unless_ended
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.providers import CNIProvider
from agent.datapath.ovs import commands
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.ovs.ports import GATEWAY
from agent.features.ports.desired import DesiredPort, node_ports
from agent.features.ports.repair import ERRORS, ChangedByPod, PortRepair, RepairFailed, SandboxEnded
from agent.features.ports.report import Report
from agent.features.ports.saved import SavedPorts
from agent.features.ports.switchports import keep_ports_enabled
from agent.host.hostwatch import HostSubscription
from agent.host.linkstates import LinkState, link_states
from agent.net.model import PodInterface
from client.informer import Informer
from runtime import health, log
from runtime.pace import paced
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop, WorkQueue

logger = log.get(__name__)

PACE = 0.5  # minimum seconds between comparisons
RETRY = 5.0  # seconds between attempts to repair a port
RESYNC = 60.0  # seconds


class Ports(Feature):
    """Must come before ``Pods``, which reads the Pods' interfaces from the ports."""

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._bridge = agent.switch.bridge
        self._node_ports = {port.name: port for port in node_ports(agent)}
        self._repair = PortRepair(agent)
        self._saved = SavedPorts(agent, self._repair)
        self._report = Report(agent)
        self._loop = ReconcileLoop(
            "ports", self._compare, expected=(DatabaseError, OSError), resync=RESYNC, cooldown=PACE
        )
        self._queue: WorkQueue[str] = WorkQueue(self._reconcile, name="port-repair")
        self._watch = HostSubscription(self._loop.trigger)
        self._gateway_index = 0
        self._uids = Informer("Pod", uid_unless_ended)

    async def restore(self) -> None:
        if not self.agent.node.traffic_mode.chained:  # there, EarlyPods attaches Pods that have no port
            await self._saved.restore()

    def start(self, supervisor: Supervisor) -> None:
        agent, provider = self.agent, self.agent.find(CNIProvider)
        assert provider is not None
        self._locks = provider.port_locks
        self._bridge.database.subscribe(self._loop.trigger)
        agent.interfaces.subscribe(lambda _: self._loop.trigger())
        agent.host.watch.follow(self._watch)
        supervisor.start("ports", self._loop.run)
        supervisor.start("port-repair", self._queue.run)
        supervisor.start("disabled-ports", partial(keep_ports_enabled, self._bridge))
        supervisor.start("broken-ports", self._report.events.run)
        if not agent.node.traffic_mode.chained:
            agent.interfaces.subscribe(lambda _: self._saved.loop.trigger())
            supervisor.start("saved-pod-ports", self._saved.loop.run)
        if self._saved.lost:
            agent.local_pods.add(self._uids)
        for name in self._saved.lost:
            self._queue.add(name)

    async def on_ovs_restart(self) -> None:
        self._loop.trigger_now()

    def findings(self) -> Iterable[health.Finding]:
        return (*self._report.findings(), *self._saved.findings())

    def _desired(self) -> list[DesiredPort]:
        return [*self._node_ports.values(), *map(DesiredPort.of_pod, self.agent.interfaces)]

    async def _compare(self) -> float | None:
        """Queue each port that differs from the desired state. The repair checks it again."""
        await self.agent.host.watch.start()
        await self._restore_bridge()
        desired = self._desired()
        links = await self.agent.host.call(partial(link_states, [each.name for each in desired]))
        watched, self._watch.links = self._watch.links, frozenset(link.ifindex for link in links.values())
        ports = {port.name: port async for port in paced(self._bridge.ports())}
        async for each in paced(desired):
            intact = each.is_realized(self._bridge, ports.get(each.name)) and self._has_device(each, links)
            if not intact and each.name not in self._report:  # otherwise, a retry is due
                self._queue.add(each.name)
        if gateway := links.get(self.agent.node.gateway_name):
            await self._follow_gateway(gateway.ifindex)
        return None if self._watch.links <= watched else PACE  # a new link may have changed unobserved

    def _has_device(self, port: DesiredPort, links: Mapping[str, LinkState]) -> bool:
        if port.pod is not None:
            return port.name in links and links[port.name].is_up
        # The gateway can be missing while vswitchd restarts. ``NodeController`` sets it up.
        return port.kind != GATEWAY or port.name in links or not self.agent.switch.programmer.has_flows

    async def _restore_bridge(self) -> None:
        """Restore the bridge together with its ports, so that no new port can take one of their numbers."""
        bridge, database = self._bridge, self._bridge.database
        if database.has_columns("Bridge", bridge.name, bridge.columns):
            return
        logger.warning("Another process has deleted or changed the bridge %s: restoring it", bridge.name)
        # The transaction is queued without a wait, so it precedes that of any later CNI DEL.
        missing = [each for each in self._desired() if database.find("Port", each.name) is None]
        await database.transact(
            commands.ensure_bridge(bridge.name, bridge.columns), *(each.command(bridge) for each in missing)
        )
        await bridge.remember_round(self.agent.switch.programmer.round)

    async def _follow_gateway(self, index: int) -> None:
        """Make the features restore the addresses and routes that a new gateway device lacks."""
        previous, self._gateway_index = self._gateway_index, index
        if previous not in (0, index):
            for feature in self.agent.every(Feature):
                await feature.on_ovs_restart()

    async def _reconcile(self, name: str) -> None:
        async with self._locks.hold(name):
            pod = self.agent.interfaces.get(name) or self._saved.lost.get(name)
            if (port := DesiredPort.of_pod(pod) if pod else self._node_ports.get(name)) is None:
                self._report.clear(name)
                return
            try:
                await self._restore(port)
            except SandboxEnded:
                if self._saved.lost.pop(name, None):
                    self._saved.loop.trigger()
            except ERRORS as error:
                cause = error.__cause__ if isinstance(error.__cause__, LookupError) else error
                reason = str(cause).rstrip(".") or "the Node is too busy"
                self._report.failed(port, reason, by_pod=isinstance(error, ChangedByPod))
                self._queue.add_after(name, RETRY)
                return
            self._report.clear(name)

    async def _restore(self, port: DesiredPort) -> None:
        if port.pod is not None and port.name not in self.agent.interfaces:
            if self._is_replaced_or_ended(port.pod):
                raise SandboxEnded
            await self._repair.require_sandbox(port.pod)
            raise RepairFailed("it was lost while the agent was down, and only a new Pod can replace it")
        await self._repair.restore(port)
        await self._repair.wait_open(port)

    def _is_replaced_or_ended(self, lost: PodInterface) -> bool:
        """A network namespace can outlive its Pod, and a path in /proc can lead to another one."""
        if self.agent.interfaces.for_pod(*lost.key):  # the Pod has a new sandbox
            return True
        if not self._uids.synced or is_static(lost.pod_uid):  # a static Pod outlives its mirror Pod
            return False
        uid = self._uids.objects.get("/".join(lost.key))
        return uid is None or lost.pod_uid not in ("", uid)
