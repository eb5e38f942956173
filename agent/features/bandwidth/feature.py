"""Enforce the bandwidth annotations of Pods with meters, on the userspace datapath.

The CNI plugin ``bandwidth`` adds qdiscs to the host's end of a Pod's veth pair. This datapath reads the Pod's
packets before the ingress qdisc, an AF_XDP port also bypasses the other one, and ovs-vswitchd deletes both
when it restarts.
"""

from __future__ import annotations

import asyncio

import msgspec

from agent.config import Settings
from agent.core.cni.mirrorpods import is_static
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.interfaces import InterfaceChange
from agent.core.problems import Problem, ProblemReporter
from agent.core.statefile import StateFile
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.results import ProgrammerError
from agent.features.bandwidth.annotations import AnnotatedPod, Limits, fetch_pod, read_pod
from agent.features.bandwidth.flows import flows, meters
from agent.net.model import PodInterface
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from runtime import log
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

FILE = "pod-bandwidth.json"  # lets the next agent enforce the limits before it reaches the Kubernetes API
FETCH_TIMEOUT = 2.0  # seconds


class SavedLimits(msgspec.Struct, frozen=True):
    interface: str
    ingress: int
    egress: int


class PodBandwidth(Feature):
    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.config.ovs_datapath_type == "netdev"

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._programmer = agent.switch.programmer
        self._build = self._programmer.builder(Category.POD_CONNECTIVITY)
        self._pods = Informer("Pod", read_pod)
        # By interface name, once its Pod is known. A deleted Pod keeps its limits until it is detached.
        self._limits: dict[str, Limits] = {}
        self._file = StateFile(agent.settings.run_dir / FILE, SavedLimits)
        self._saved: list[SavedLimits] | None = None  # None if the file is damaged
        self._events = ProblemReporter(agent.kube, agent.node.name, "pod-bandwidth-events", "v1", "Pod")
        self._loop = ReconcileLoop("pod-bandwidth", self._reconcile, expected=(ProgrammerError, OSError))

    async def restore(self) -> None:
        try:
            self._saved = await self._file.load()
        except ValueError as error:
            logger.warning("Pods' bandwidth limits are unknown until the Pods are listed: %s", error)
        for saved in self._saved or ():
            if interface := self.agent.interfaces.get(saved.interface):
                self._limits[interface.name] = Limits(saved.ingress, saved.egress)
                self._declare(interface.ofport)
        self.agent.interfaces.subscribe(self._on_interface)

    def start(self, supervisor: Supervisor) -> None:
        self._pods.on_object(self._on_pod)
        self.agent.local_pods.add(self._pods)
        supervisor.start("pod-bandwidth", self._loop.run)
        supervisor.start("pod-bandwidth-events", self._events.run)

    async def wait_synced(self) -> None:
        await self._pods.wait_synced()

    async def before_traffic(self, pod_uid: str) -> bool:
        """Fetch a Pod that the watch has not delivered yet. Pods must also start while the API is down."""
        try:
            async with asyncio.timeout(FETCH_TIMEOUT):
                for each in self.agent.interfaces:
                    if each.name not in self._limits and (each.pod_uid == pod_uid or is_static(each.pod_uid)):
                        pod = await fetch_pod(self.agent.kube, *each.key)
                        if each.name not in self._limits and each.name in self.agent.interfaces:
                            self._update(each, pod)
        except (ApiError, ConnectionFailed, TimeoutError, msgspec.DecodeError) as error:
            reason = str(error) or "the Kubernetes API does not respond"
            logger.warning("The Pod with UID %s starts before its bandwidth is known: %s", pod_uid, reason)
        return True

    def _on_interface(self, change: InterfaceChange) -> None:
        # Synchronous, so that the meters are committed no later than the flows that connect the Pod.
        if change.new is not None:
            self._update(change.new, self._pods.objects.get("/".join(change.new.key)))
        elif any(self._limits.pop(change.interface.name, ())):
            self._loop.trigger()
        for interface in filter(None, (change.old, change.new)):
            self._declare(interface.ofport)

    def _on_pod(self, key: str, old: AnnotatedPod | None, new: AnnotatedPod | None) -> None:
        for interface in self.agent.interfaces.for_pod(*key.split("/")):
            self._update(interface, new)
        if any(pod is not None and pod.problems for pod in (old, new)):
            self._loop.trigger()

    def _update(self, interface: PodInterface, pod: AnnotatedPod | None) -> None:
        if pod is None or not pod.has_uid(interface.pod_uid):
            return
        previous = self._limits.get(interface.name, Limits())
        self._limits[interface.name] = limits = pod.limits(previous)
        if limits != previous:
            self._declare(interface.ofport)
            self._loop.trigger()

    def _declare(self, port: int) -> None:
        """Declare the meters and flows of the interface that has this port number, if any."""
        owner, interface = f"bandwidth/{port}", self.agent.interfaces.by_ofport(port)
        self._programmer.remove_owner(owner)
        if interface is not None and any(limits := self._limits.get(interface.name, Limits())):
            for meter in meters(port, limits):
                self._programmer.want_meter(owner, meter)
            self._programmer.set_flows(owner, list(flows(self._build, port, limits)))

    def _to_save(self) -> list[SavedLimits]:
        return [SavedLimits(name, *limits) for name, limits in sorted(self._limits.items()) if any(limits)]

    async def _reconcile(self) -> None:
        self._events.update(
            {
                Problem(key, pod.uid, "InvalidBandwidth", note)
                for key, pod in self._pods.objects.items()
                for note in pod.problems
            }
        )
        try:
            if self._to_save() != self._saved:
                self._saved = await self._file.save(self._to_save)
        except OSError as error:
            raise OSError(
                f"cannot write {self._file.path}: {error.strerror or error}. "
                "Free space on that file system, or make it writable"
            ) from error
        finally:  # a full disk must not delay the limits
            await self._programmer.commit()
