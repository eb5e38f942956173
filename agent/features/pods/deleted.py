"""Deny new connections of Pods that are deleted or terminated in the API while their containers still run.

CNI DEL comes only once kubelet has stopped such a Pod. The controller keeps it in its groups until this agent
confirms that it is disconnected. The watch of local Pods does the same without such a controller.
Established connections continue, so that the Pod can close them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from agent.core.cni.mirrorpods import is_static
from agent.core.cni.pods import list_local_pods, uid_unless_ended
from agent.core.cni.recovery import gone
from agent.core.context import Agent
from agent.core.interfaces import InterfaceChange, InterfaceStore
from agent.datapath.openflow.codec import match as m
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.results import ProgrammerError
from agent.net.model import PodInterface
from apis.antrea.drops import DropReason
from apis.controlplane.holds import Checkpoint, EndedPod
from client.informer import Informer
from runtime import health
from runtime.tasks import Supervisor
from runtime.text import abbreviate
from runtime.workqueue import ReconcileLoop, Retry

_PRIORITY = HIGH + 200  # above all routes


class MissingMirrors:
    """Reports static Pods without a mirror Pod. A controller that starts meanwhile does not know them."""

    def __init__(self, interfaces: InterfaceStore, uids: Informer[str]) -> None:
        self.outage = health.Outage()
        self._interfaces, self._uids = interfaces, uids
        uids.on_change(self._check)
        interfaces.subscribe(lambda _: self._check())

    def _check(self) -> None:
        static = {"/".join(each.key) for each in self._interfaces if is_static(each.pod_uid)}
        missing = sorted(key for key in static if key not in self._uids.objects)
        finding = health.Finding(
            "mirror-pods",
            "These static Pods have no mirror Pod, and lose their policies if antrea-controller restarts: "
            f"{abbreviate(missing)}.",
            "Look in kubelet's log for the reason, such as an admission rule that rejects the mirror Pod.",
            health.Severity.WARNING,
        )
        self.outage.update(finding if missing and self._uids.synced else None)


class DeletedPods:
    def __init__(self, agent: Agent) -> None:
        self._agent, self._programmer = agent, agent.switch.programmer
        self._adopted = list(agent.interfaces)  # their Pods can be deleted before the watch begins
        self._uids = Informer("Pod", uid_unless_ended)
        self._loop = ReconcileLoop("deleted-pods", self._reconcile, expected=(ProgrammerError,))
        self._uids.on_object(self._on_pod)
        self._uids.on_change(self._loop.trigger_now)
        agent.interfaces.subscribe(self._on_interface)
        self._mirrors = MissingMirrors(agent.interfaces, self._uids)
        self.synced = asyncio.Event()  # set once the adopted Pods are checked
        self._channel = agent.policies.channel
        self._channel.listeners.append(self._on_message)
        self._channel.still_running = self._still_running

    def start(self, supervisor: Supervisor) -> None:
        self._agent.local_pods.add(self._uids)
        supervisor.start("deleted-pods", self._loop.run)
        supervisor.start("mirror-pods", lambda: health.keep_reporting(self._mirrors.outage.findings))

    def _on_pod(self, key: str, old_uid: str | None, new_uid: str | None) -> None:
        # A static Pod's interface does not have the UID of its mirror Pod, and so stays connected.
        for interface in self._agent.interfaces.for_pod(*key.split("/")):
            if interface.pod_uid == old_uid != new_uid:
                self._deny(interface)  # at once, to be in the commit that removes the Pod's rules

    def _on_message(self, message: object) -> None:
        for pod in message.ended if isinstance(message, Checkpoint) else ():
            for interface in self._connected(pod):
                if interface.pod_uid in ("", pod.uid):  # upstream's agent records no UID
                    self._deny(interface)

    async def _still_running(self, ended: Sequence[EndedPod]) -> tuple[str, ...]:
        running = tuple(pod.ip for pod in ended if self._connected(pod))
        if ended:
            await self._programmer.commit()
        return running

    def _connected(self, pod: EndedPod) -> list[PodInterface]:
        return [
            each
            for each in self._agent.interfaces.for_pod(pod.namespace, pod.name)
            if pod.ip in map(str, each.ips) and not self._programmer.flows(f"deleted-pod/{each.name}")
        ]

    def _on_interface(self, change: InterfaceChange) -> None:
        if change.old is not None:
            self._programmer.remove_owner(f"deleted-pod/{change.old.name}")
            self._channel.acknowledger.trigger()

    def _deny(self, pod: PodInterface) -> None:
        drop, new = self._programmer.builder(Category.POD_CONNECTIVITY).drop, m.ct_state("-est-rel")
        drops = [
            drop(DropReason.POD_DELETED, t.L3_FORWARDING, _PRIORITY, new, m.in_port(pod.ofport)),
            drop(DropReason.POD_DELETED, t.L2_FORWARDING_CALC, _PRIORITY, new, m.dl_dst(pod.mac)),
        ]
        self._programmer.set_flows(f"deleted-pod/{pod.name}", drops)
        self._channel.acknowledger.trigger()

    async def _reconcile(self) -> None:
        if self._adopted and self._uids.synced:
            await self._check_adopted()
        if not self._adopted:
            self.synced.set()
        await self._programmer.commit()

    async def _check_adopted(self) -> None:
        uids = set(self._uids.objects.values())
        if missing := [each for each in self._adopted if each.pod_uid not in uids]:
            # The watch's first list can come from an outdated cache.
            if (pods := await list_local_pods(self._agent.kube, self._agent.node.name)) is None:
                raise Retry(cause="this Node's Pods cannot be listed")
            known = {(pod.namespace, pod.name): pod for pod in pods}
            for each in missing:
                if gone(each, known.get(each.key)) and self._agent.interfaces.get(each.name) == each:
                    self._deny(each)
        self._adopted = []
