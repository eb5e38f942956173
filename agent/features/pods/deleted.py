"""Deny new connections of Pods that are deleted from the API while their containers still run.

After a forced deletion, no policy selects the Pod, but CNI DEL comes only once kubelet has stopped it.
Established connections continue, so that the Pod can close them.
"""

from __future__ import annotations

import msgspec

from agent.core.cni.pods import list_local_pods
from agent.core.cni.recovery import gone
from agent.core.context import Agent
from agent.core.interfaces import InterfaceChange
from agent.datapath.openflow.codec import match as m
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.results import ProgrammerError
from agent.net.model import PodInterface
from apis.kubernetes.meta import NamedObject
from client.informer import Informer
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop, Retry

_PRIORITY = HIGH + 200  # above all routes
_decode = msgspec.json.Decoder(NamedObject).decode


class DeletedPods:
    def __init__(self, agent: Agent) -> None:
        self._agent, self._programmer = agent, agent.switch.programmer
        self._adopted = list(agent.interfaces)  # their Pods can be deleted before the watch begins
        self._uids = Informer("Pod", lambda raw: _decode(raw).metadata.uid)
        self._loop = ReconcileLoop("deleted-pods", self._reconcile, expected=(ProgrammerError,))
        self._uids.on_object(self._on_pod)
        self._uids.on_change(self._loop.trigger_now)
        agent.interfaces.subscribe(self._on_interface)

    def start(self, supervisor: Supervisor) -> None:
        self._agent.local_pods.add(self._uids)
        supervisor.start("deleted-pods", self._loop.run)

    def _on_pod(self, key: str, old_uid: str | None, new_uid: str | None) -> None:
        # A static Pod's interface does not have the UID of its mirror Pod, and so stays connected.
        for interface in self._agent.interfaces.for_pod(*key.split("/")):
            if interface.pod_uid == old_uid != new_uid:
                self._deny(interface)  # at once, to be in the commit that removes the Pod's rules

    def _on_interface(self, change: InterfaceChange) -> None:
        if change.old is not None:
            self._programmer.remove_owner(f"deleted-pod/{change.old.name}")

    def _deny(self, pod: PodInterface) -> None:
        flow, new = self._programmer.builder(Category.POD_CONNECTIVITY).flow, m.ct_state("-est-rel")
        drops = [
            flow(t.L3_FORWARDING, _PRIORITY, new, m.in_port(pod.ofport)),
            flow(t.L2_FORWARDING_CALC, _PRIORITY, new, m.dl_dst(pod.mac)),
        ]
        self._programmer.set_flows(f"deleted-pod/{pod.name}", drops)

    async def _reconcile(self) -> None:
        if self._adopted and self._uids.synced:
            await self._check_adopted()
        await self._programmer.commit()

    async def _check_adopted(self) -> None:
        uids = set(self._uids.objects.values())
        if missing := [each for each in self._adopted if each.pod_uid not in uids]:
            # The watch's first list can come from an outdated cache.
            if (pods := await list_local_pods(self._agent.kube, self._agent.node.name)) is None:
                raise Retry
            known = {(pod.namespace, pod.name): pod for pod in pods}
            for each in missing:
                if gone(each, known.get(each.key)) and self._agent.interfaces.get(each.name) == each:
                    self._deny(each)
        self._adopted = []
