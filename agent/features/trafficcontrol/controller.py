"""Reconcile TrafficControls with the local Pods: first ports, then flows, stored state and Events."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import suppress

from agent.core.context import Agent
from agent.core.interfaces import InterfaceChange
from agent.datapath.ovs.database import DatabaseError
from agent.datapath.pipeline.client import ProgrammerError
from agent.datapath.pipeline.cookies import Category
from agent.features.trafficcontrol import state
from agent.features.trafficcontrol.events import EventReporter, Problem
from agent.features.trafficcontrol.flows import TrafficControlFlows
from agent.features.trafficcontrol.objects import Control, by_precedence, read_control, read_metadata
from agent.features.trafficcontrol.ports import Ports
from agent.features.trafficcontrol.state import Binding, State
from agent.net.model import PodInterface
from client.informer import Informer
from client.reflector import Reflector
from client.resources import TRAFFIC_CONTROLS
from runtime import log
from runtime.pace import paced
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

DEVICE_POLL = 3.0  # seconds between checks for devices that have appeared or disappeared
ADMIT_TIMEOUT = 3.0  # seconds that a new Pod waits for its flows
OWNER = "traffic-control"


class Controller:
    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._programmer, self._bridge = agent.switch.programmer, agent.switch.bridge
        self._controls = Informer("TrafficControl", read_control)
        self._pods, self._namespaces = Informer("Pod", read_metadata), Informer("Namespace", read_metadata)
        self._ports = Ports(agent)
        self._events = EventReporter(agent.kube, agent.node.name)
        self._state = state.load(self._bridge)
        self._declared: dict[str, tuple[PodInterface, Binding, list[int]]] = {}
        self._realized: dict[str, str] = {}  # Pod UIDs by interface name, once the flows are installed
        self._progress = asyncio.Condition()  # notified when _realized is replaced
        self._loop = ReconcileLoop(
            OWNER, self._reconcile, expected=(DatabaseError, ProgrammerError, TimeoutError), cooldown=0.05
        )
        self.synced = asyncio.Event()
        build = self._programmer.builder(Category.POD_CONNECTIVITY)
        self._flows = TrafficControlFlows(build, agent.node, self._bridge.uuid.encode())
        self._programmer.set_flows(OWNER, list(self._flows.static()))

    def restore(self) -> None:
        """Declare the previous agent's flows."""
        for interface in self._agent.interfaces:
            self._declare(interface.name)
        self._agent.interfaces.subscribe(self._interface_changed)

    def start(self, supervisor: Supervisor) -> None:
        agent, kube = self._agent, self._agent.kube
        for source in (self._controls, self._pods, self._namespaces, agent.nodes):
            source.on_change(self._loop.trigger_now)
        self._bridge.database.subscribe(self._loop.trigger)
        agent.local_pods.add(self._pods)
        agent.namespaces.add(self._namespaces)
        supervisor.start("objects", Reflector(kube, TRAFFIC_CONTROLS.path(), self._controls).run)
        supervisor.start("events", self._events.run)
        supervisor.start("reconcile", self._loop.run)

    async def admit(self, pod_uid: str) -> bool:
        """Wait for a new Pod's flows. Return False if they are missing and a Redirect could apply."""
        controls = self._controls.objects.values()
        if self._controls.synced and not controls:
            return True
        with suppress(TimeoutError):
            async with asyncio.timeout(ADMIT_TIMEOUT), self._progress:
                return await self._progress.wait_for(lambda: self._is_realized(pod_uid))
        if self._state.redirects or any(control.action == "Redirect" for control in controls):
            logger.warning(
                "The TrafficControls of the Pod with UID %s are not realized yet; it must wait", pod_uid
            )
            return False
        return True

    def _is_realized(self, pod_uid: str) -> bool:
        interfaces = self._agent.interfaces
        if not pod_uid:  # the container runtime passes none
            return all(interface.name in self._realized for interface in interfaces)
        pod = next((pod for pod in self._pods.objects.values() if pod.uid == pod_uid), None)
        return pod is not None and all(
            self._realized.get(interface.name) == pod_uid
            for interface in interfaces.for_pod(pod.namespace, pod.name)
        )

    def _interface_changed(self, change: InterfaceChange) -> None:
        # Update the flows at once: another Pod may get the port number after the next commit.
        self._realized.pop(change.interface.name, None)
        self._declare(change.interface.name)
        self._loop.trigger_now()

    def _declare(self, name: str) -> None:
        interface, binding = self._agent.interfaces.get(name), self._state.bindings.get(name)
        if interface is None or binding is None or interface.ofport <= 0:
            if self._declared.pop(name, None):
                self._programmer.remove_owner(f"{OWNER}/{name}")
            return
        inputs = interface, binding, self._ports.ofports(binding.ports)
        if self._declared.get(name) != inputs:
            self._declared[name] = inputs
            self._programmer.set_flows(f"{OWNER}/{name}", list(self._flows.pod(*inputs)))

    async def _install(self) -> None:
        async for interface in paced(self._agent.interfaces):
            self._declare(interface.name)
        await self._programmer.commit()

    async def _reconcile(self) -> float | None:
        tables = (self._controls, self._pods, self._namespaces)
        if not all(table.synced for table in tables) or self._agent.nodes.known is None:
            await self._install()  # a port's number may have changed
            return None
        controls = by_precedence(self._controls.objects.values())
        ports = [port for control in controls for port in control.ports]
        await self._ports.ensure(ports)
        self._route_tunnels(controls)
        decided = await self._select(controls)
        await self._install()
        self.synced.set()
        await state.save(self._bridge, self._state)
        async with self._progress:
            self._realized = decided
            self._progress.notify_all()
        await self._ports.delete_others(ports)
        return DEVICE_POLL if self._ports.problems or any(port.remote is None for port in ports) else None

    def _route_tunnels(self, controls: Sequence[Control]) -> None:
        if self._agent.underlay is not None:
            usable = [control.ports for control in controls if self._is_usable(control)]
            self._agent.underlay.set_extra_tunnels(
                {port.remote for ports in usable for port in ports if port.remote},
                {(port.remote, port.udp_port) for ports in usable for port in ports[1:] if port.remote},
            )

    def _is_usable(self, control: Control) -> bool:
        return self._ports.problems.keys().isdisjoint(control.ports)

    async def _select(self, controls: Sequence[Control]) -> dict[str, str]:
        """Update the bindings and report problems. Return the UIDs of the known Pods by interface name."""
        bindings, decided, problems = {}, {}, set[Problem]()
        async for interface in paced(self._agent.interfaces):
            key = "/".join(interface.key)
            pod, namespace = self._pods.objects.get(key), self._namespaces.objects.get(interface.namespace)
            if pod is None or namespace is None:  # a deleted Pod can keep running for a while
                if binding := self._state.bindings.get(interface.name):
                    bindings[interface.name] = binding
                continue
            decided[interface.name] = pod.uid
            if matching := [
                each for each in controls if each.selects(pod.labels, namespace.labels, interface.ips)
            ]:
                winner = matching[0]
                names = tuple(port.name for port in winner.ports) if self._is_usable(winner) else ()
                bindings[interface.name] = Binding(winner.action, winner.direction, names)
                problems.update(self._problems(*matching))
                if names and self._agent.node.userspace_datapath:
                    problems.update(_unchecked_fragments(winner))
        for control in controls:
            if control.problem and self._agent.node.name == min(self._agent.nodes.known or (), default=""):
                problems.update(self._problems(control))  # one Node reports it even if it selects no Pod
        self._state = State(bindings, any(control.action == "Redirect" for control in controls))
        self._events.update(problems)
        return decided

    def _problems(self, winner: Control, *overruled: Control) -> Iterator[Problem]:
        node = self._agent.node.name
        effect = f"The selected traffic is {'dropped' if winner.action == 'Redirect' else 'not mirrored'}."
        if winner.problem:
            note = f"The TrafficControl is invalid: {winner.problem}. {effect}"
            yield Problem(winner.name, winner.uid, "InvalidSpec", note)
        for port in winner.ports:
            if reason := self._ports.problems.get(port):
                note = f"Cannot use the {port} on Node {node}: {reason}. {effect}"
                yield Problem(winner.name, winner.uid, "PortUnavailable", note)
        for control in overruled:
            note = (
                f"TrafficControl {control.name} is overruled by {winner.name} for Pods on Node {node}. "
                "Only the oldest TrafficControl applies to a Pod; make their selectors disjoint."
            )
            yield Problem(control.name, control.uid, "Overruled", note)


def _unchecked_fragments(control: Control) -> Iterator[Problem]:
    if control.action == "Redirect" and control.direction != "Ingress":
        note = (
            "On the userspace datapath, the target gets the fragments of an unanswered Service connection "
            "before the egress rules, which apply when they return. Let the target forward packets only to "
            "the return port, or use the kernel datapath."
        )
        yield Problem(control.name, control.uid, "UncheckedFragments", note)
