"""The agent feature that keeps the type of the uplink's and the Pods' ports, and reports what is refused.

Ports are created as ordinary ones, and change afterwards. OVSDB is the only record of who has AF_XDP.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from subprocess import SubprocessError

from agent.core.cni.mirrorpods import is_static
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.problems import Problem, ProblemReporter
from agent.core.providers import CNIProvider
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.ovs.ports import AF_XDP, CONTAINER, LAYER7_PREFIX, Port
from agent.datapath.pipeline.unixctl import UnixctlError
from agent.datapath.uplink import PORT as UPLINK
from agent.features.afxdp import obstacles
from agent.features.afxdp.obstacles import Obstacle
from agent.features.afxdp.requests import Request, choose, read_request
from agent.features.afxdp.switching import PortSwitch
from agent.host import xdp
from agent.host.hostrules import UNDERLAY
from agent.net.model import Acceleration
from client.informer import Informer
from runtime import log
from runtime.health import Finding, Severity
from runtime.loopclock import loop_time
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

COMPONENT = "afxdp"
EVENT_REASON = "AFXDPUnavailable"
PACE = 0.5  # minimum seconds between reconciliations
RESYNC = 60.0  # seconds
# Each change of a port briefly stalls ovs-vswitchd. So a Namespace that has released a port, or whose
# attempt has failed, gets no new one for this many seconds.
HOLD_DOWN = 5.0
_ERRORS = (DatabaseError, OSError, SubprocessError, UnixctlError)


class AFXDP(Feature):
    """Runs in every mode, to undo AF_XDP and to answer requests. Must come before ``Ports``."""

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._is_on = agent.node.acceleration is Acceleration.AF_XDP
        self._limit = agent.settings.config.afxdp_max_pods
        self._bridge = agent.switch.bridge
        self._underlay = OVSBridge(agent.switch.database, UNDERLAY)
        self._switch = PortSwitch(agent.switch.database)
        self._requests = Informer("Pod", read_request)
        self._events = ProblemReporter(agent.kube, agent.node.name, "afxdp-events", "v1", "Pod")
        self._loop = ReconcileLoop(
            COMPONENT, self._reconcile, expected=_ERRORS, resync=RESYNC, cooldown=PACE,
            severity=Severity.WARNING,
        )  # fmt: skip
        self._is_prepared = False  # whether the running vswitchd has been checked
        self._of_ovs: Obstacle | None = None
        self._finding: Finding | None = None
        self._refused: dict[str, Obstacle] = {}  # by port; not tried again until vswitchd restarts
        self._holders: dict[str, str] = {}  # the Namespace of each Pod port with AF_XDP, as last seen
        self._held_until: dict[str, float] = {}  # by Namespace

    async def restore(self) -> None:
        """Reopen the AF_XDP ports that cannot work, because a Pod is restored only with its port's number."""
        for port in list(self._bridge.ports()):
            if port.antrea_type == CONTAINER and port.type == AF_XDP and (port.error or not self._is_on):
                try:
                    await self._switch.to_ordinary(port)
                    await asyncio.to_thread(xdp.detach_socket_program, port.name)
                except _ERRORS as error:
                    logger.error("Failed to make %s an ordinary port: %s", port.name, error)

    def start(self, supervisor: Supervisor) -> None:
        agent, provider = self.agent, self.agent.find(CNIProvider)
        assert provider is not None
        self._locks = provider.port_locks
        self._requests.on_change(self._loop.trigger)
        agent.local_pods.add(self._requests)
        if self._is_on:
            agent.interfaces.subscribe(lambda _: self._loop.trigger())
            agent.switch.database.subscribe(self._loop.trigger)
        supervisor.start(COMPONENT, self._loop.run)
        supervisor.start("afxdp-events", self._events.run)

    async def on_ovs_restart(self) -> None:
        self._is_prepared = False
        self._refused.clear()
        self._loop.trigger_now()

    def findings(self) -> Iterable[Finding]:
        return () if self._finding is None else (self._finding,)

    def _ports(self) -> dict[str, Port]:
        """Return the ports that this feature may change: the uplink, and those of fully attached Pods."""
        ports = {port.name: port for port in self._bridge.ports() if port.name in self.agent.interfaces}
        return {UPLINK: uplink, **ports} if (uplink := self._underlay.port(UPLINK)) else ports

    async def _reconcile(self) -> float | None:
        """Report the obstacles, and change at most one port. Return when to continue."""
        if self._is_on and not self._is_prepared:
            self._of_ovs, self._is_prepared = await self._switch.prepare(), True
        devices = await self.agent.host.call(xdp.read_devices)
        ports = {name: port for name, port in self._ports().items() if name in devices}
        blocked = await self._find_obstacles(ports, devices) if self._is_on else {}
        of_node = self._obstacle_of_node(devices)
        requests = self._attached_requests(ports)
        self._note_holders(ports, requests)

        possible = {each: name for each, name in requests.items() if not of_node and name not in blocked}
        holders = {each for each, name in possible.items() if ports[name].type == AF_XDP}
        chosen = choose(possible, holders, self._limit)
        self._report(of_node, blocked, requests, possible.keys() - chosen)

        desired = {possible[each]: each.namespace for each in chosen}
        if not of_node and not self._requests.synced:  # Pods keep their ports while the API is unreachable
            desired = dict(self._holders)
        if not of_node and UPLINK in ports and UPLINK not in blocked:
            desired = {UPLINK: "", **desired}
        return await self._change_one(ports, desired)

    def _obstacle_of_node(self, devices: Mapping[str, xdp.Device]) -> Obstacle | None:
        if not self._is_on:
            return obstacles.MODE_OFF
        names = (self.agent.node.gateway_name, UNDERLAY, *(port.name for port in self._bridge.ports()))
        own = [name for name in names if name in devices and not name.startswith(LAYER7_PREFIX)]
        return self._of_ovs or obstacles.of_mtus({name: devices[name].mtu for name in own})

    async def _find_obstacles(
        self, ports: Mapping[str, Port], devices: Mapping[str, xdp.Device]
    ) -> dict[str, Obstacle]:
        """Return the obstacles of single ports. Detach the programs that a killed vswitchd has left."""
        blocked = dict(self._refused)
        for name in [name for name in ports if ports[name].type != AF_XDP and devices[name].has_program]:
            if not await asyncio.to_thread(xdp.detach_socket_program, name):
                blocked[name] = obstacles.foreign_program(name)
        polled = {name: devices[name] for name, port in ports.items() if port.type == AF_XDP}
        for name in await self._switch.find_deaf(polled):  # it becomes an ordinary port, and may ask again
            logger.warning("Another process has detached or replaced the XDP program of %s", name)
            blocked[name] = obstacles.lost_program(name)
        return blocked

    def _attached_requests(self, ports: Mapping[str, Port]) -> dict[Request, str]:
        """Return the port of each valid request that has one."""
        found = {}
        for each in self._requests.objects.values():
            pod = self.agent.interfaces.by_pod(each.namespace, each.name)
            if not each.is_valid or pod is None or pod.name not in ports:
                continue
            if pod.pod_uid in ("", each.uid) or is_static(pod.pod_uid):  # not an earlier Pod of this name
                found[each] = pod.name
        return found

    def _note_holders(self, ports: Mapping[str, Port], requests: Mapping[Request, str]) -> None:
        """Start the hold-down of Namespaces that have released a port, and forget withdrawn requests."""
        now, previous = loop_time(), self._holders
        self._holders = {
            pod.name: pod.namespace
            for pod in self.agent.interfaces
            if pod.name in ports and ports[pod.name].type == AF_XDP
        }
        self._held_until = {namespace: end for namespace, end in self._held_until.items() if end > now}
        self._held_until |= {previous[name]: now + HOLD_DOWN for name in previous.keys() - self._holders}
        asking = {UPLINK, *requests.values()} & ports.keys()
        self._refused = {name: obstacle for name, obstacle in self._refused.items() if name in asking}

    def _report(
        self,
        of_node: Obstacle | None,
        blocked: Mapping[str, Obstacle],
        requests: Mapping[Request, str],
        waiting: Iterable[Request],
    ) -> None:
        found = dict.fromkeys(waiting if self._requests.synced else (), obstacles.limit_reached(self._limit))
        for each in self._requests.objects.values():
            if not each.is_valid:
                found[each] = obstacles.INVALID_VALUE
            elif each.host_network:
                found[each] = obstacles.HOST_NETWORK
            elif obstacle := of_node or blocked.get(requests.get(each, "")):
                found[each] = obstacle
        self._events.update(
            {
                Problem(each.key, each.uid, EVENT_REASON, f"The Pod has no AF_XDP port: {reason}. {remedy}")
                for each, (reason, remedy) in found.items()
            }
        )
        self._finding = None
        if self._is_on and (obstacle := of_node or blocked.get(UPLINK)):
            subject = "The Node uses no AF_XDP" if of_node else f"The uplink {UPLINK} does not use AF_XDP"
            cause = f"{subject}: {obstacle.reason}."
            self._finding = Finding(COMPONENT, cause, obstacle.remedy, Severity.WARNING)

    async def _change_one(self, ports: Mapping[str, Port], desired: Mapping[str, str]) -> float | None:
        """Change one port. ``desired`` has the Namespace of each port that should have AF_XDP.

        Releases come first, so that the limit always holds.
        """
        for name, port in ports.items():
            if port.type == AF_XDP and (name not in desired or port.error):
                async with self._locks.hold(name):
                    if self._ports().get(name) == port:
                        await self._switch.to_ordinary(port)
                        logger.info("The port %s is an ordinary port again", name)
                return 0
        for name, namespace in desired.items():
            port = ports[name]
            if not port.type and port.ofport > 0 and namespace not in self._held_until:
                async with self._locks.hold(name):
                    if self._ports().get(name) == port:
                        await self._grant(port, namespace)
                return 0
        return min(self._held_until.values()) - loop_time() if self._held_until else None

    async def _grant(self, port: Port, namespace: str) -> None:
        if error := await self._switch.to_afxdp(port):
            logger.warning("The port %s cannot use AF_XDP: %s", port.name, error)
            self._refused[port.name] = obstacles.refused(error)
        else:
            logger.info("The port %s uses AF_XDP", port.name)
        if namespace:  # also if it failed, so that the hold-down starts
            self._holders[port.name] = namespace
