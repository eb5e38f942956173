"""Write each local Pod's label identity into the tunnel ID of its packets to other clusters.

Only the routes to other clusters look up the LabelIdentity table, so local traffic keeps tunnel ID 0.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from agent.config import Settings
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.interfaces import InterfaceChange
from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import NORMAL
from agent.datapath.pipeline.client import ProgrammerError
from agent.datapath.pipeline.cookies import Category
from agent.features.labelidentity.objects import read_id, read_metadata
from agent.net.model import PodInterface
from apis.multicluster.identities import UNKNOWN_ID, label_hash, normalized_label
from client.informer import Informer
from client.reflector import Reflector
from client.resources import LABEL_IDENTITIES
from runtime.pace import paced
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop

IDENTITY_TIMEOUT = 2.0  # seconds that a new Pod waits for its identity


class LabelIdentities(Feature):
    gates = ("Multicluster",)

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.config.multicluster.stretches_policies(settings.gates)

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._programmer = agent.switch.programmer
        self._build = self._programmer.builder(Category.MULTICLUSTER)
        self._pods, self._namespaces = Informer("Pod", read_metadata), Informer("Namespace", read_metadata)
        self._identities = Informer("LabelIdentity", read_id)
        self._tables = (self._pods, self._namespaces, self._identities)
        self._declared: dict[str, int] = {}  # IDs by interface name
        self._progress = asyncio.Condition()
        self._synced = asyncio.Event()
        self._loop = ReconcileLoop(
            "label-identities", self._reconcile, expected=(ProgrammerError,), cooldown=0.05
        )

    async def restore(self) -> None:
        # Existing Pods keep the previous agent's flows until the watches are synced.
        self.agent.interfaces.subscribe(self._interface_changed)

    def switch_is_empty(self) -> None:
        for interface in self.agent.interfaces:
            self._declare(interface)

    def start(self, supervisor: Supervisor) -> None:
        for table in self._tables:
            table.on_change(self._loop.trigger)
        self.agent.local_pods.add(self._pods)
        self.agent.namespaces.add(self._namespaces)
        kube, tasks = self.agent.kube, supervisor.child("label-identities")
        tasks.start("objects", Reflector(kube, LABEL_IDENTITIES.path(), self._identities, optional=True).run)
        tasks.start("reconcile", self._loop.run)

    async def wait_synced(self) -> None:
        await self._synced.wait()

    async def before_traffic(self, pod_uid: str) -> bool:
        """Wait briefly for the Pod's identity. Without one the Pod starts as unknown, which is safe."""
        if self._identities.objects:  # otherwise the cluster has not joined a ClusterSet
            with suppress(TimeoutError):
                async with asyncio.timeout(IDENTITY_TIMEOUT), self._progress:
                    await self._progress.wait_for(lambda: self._is_identified(pod_uid))
        return True

    def _is_identified(self, pod_uid: str) -> bool:
        interfaces = (each for each in self.agent.interfaces if each.pod_uid == pod_uid)
        return all(self._declared.get(each.name) != UNKNOWN_ID for each in interfaces)

    def _interface_changed(self, change: InterfaceChange) -> None:
        # Synchronous, so that the flow is committed no later than those that connect the Pod.
        if change.old is not None:
            self._declared.pop(change.old.name, None)
            self._programmer.remove_owner(_owner(change.old))
        if change.new is not None:
            self._declare(change.new)

    def _id_of(self, interface: PodInterface) -> int:
        pod = self._pods.objects.get("/".join(interface.key))
        namespace = self._namespaces.objects.get(interface.namespace)
        if pod is None or namespace is None or not pod.has_uid(interface.pod_uid):
            return UNKNOWN_ID
        label = normalized_label(namespace.labels or {}, pod.labels or {})
        return self._identities.objects.get(label_hash(label), UNKNOWN_ID)

    def _declare(self, interface: PodInterface) -> None:
        number = self._id_of(interface)
        if self._declared.get(interface.name) == number:
            return
        self._declared[interface.name] = number
        mark = (a.set_field(f.TUN_ID, number),)
        sources = [m.nw_src(ip) for ip in interface.ips if ip.version == 4]
        flows = [self._build.flow(t.LABEL_IDENTITY, NORMAL, source, do=mark) for source in sources]
        self._programmer.set_flows(_owner(interface), flows)

    async def _reconcile(self) -> None:
        if not all(table.synced for table in self._tables):
            return
        async for name in paced([interface.name for interface in self.agent.interfaces]):
            if interface := self.agent.interfaces.get(name):
                self._declare(interface)
        self._synced.set()
        await self._programmer.commit()
        async with self._progress:
            self._progress.notify_all()


def _owner(interface: PodInterface) -> str:
    return f"label-identity/{interface.name}"
