"""Disconnect Pods that are deleted from the API while their containers still run.

After a forced deletion, no policy selects the Pod, but CNI DEL comes only once kubelet has stopped it.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from functools import partial

import msgspec
from pyroute2 import IPRoute

from agent.core.cni.pods import list_local_pods
from agent.core.cni.recovery import gone
from agent.core.context import Agent
from agent.host.gateway import LinkNotFound, link_index
from agent.net.model import PodInterface
from apis.kubernetes.meta import NamedObject
from client.reflector import Reflector
from client.resources import PODS
from client.table import Table
from runtime import log
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get(__name__)

_decode = msgspec.json.Decoder(NamedObject).decode


class DeletedPods:
    """Sets the links of deleted Pods down. ``stale`` has those that were already deleted at startup."""

    def __init__(self, agent: Agent, stale: Mapping[str, PodInterface]) -> None:
        self._agent, self._stale = agent, stale
        self._pending = list(stale.values())
        self._adopted = list(agent.interfaces)  # their Pods can be deleted before the watch begins
        self._uids = Table("Pod", lambda raw: _decode(raw).metadata.uid)
        self._loop = ReconcileLoop("deleted-pods", self._reconcile, expected=(OSError,))
        self._uids.on_object(self._on_pod)
        self._uids.on_change(self._loop.trigger_now)

    def start(self, supervisor: Supervisor) -> None:
        local = f"spec.nodeName={self._agent.node.name}"
        reflector = Reflector(self._agent.kube, PODS.path(), self._uids, field_selector=local)
        supervisor.start("deleted-pods-watch", reflector.run)
        supervisor.start("deleted-pods", self._loop.run)

    def _on_pod(self, key: str, old_uid: str | None, new_uid: str | None) -> None:
        # A static Pod's interface does not have the UID of its mirror Pod, and so stays connected.
        for interface in self._agent.interfaces.for_pod(*key.split("/")):
            if interface.pod_uid == old_uid:
                # Netlink can be slow. The commit that removes the Pod's rules also removes these flows.
                self._agent.switch.pods.uninstall_pod(interface.name)
                self._pending.append(interface)

    async def _reconcile(self) -> None:
        await self._disconnect_pending()
        if self._adopted and self._uids.synced:
            await self._check_adopted()
            await self._disconnect_pending()

    async def _check_adopted(self) -> None:
        uids = set(self._uids.objects.values())
        if missing := [each for each in self._adopted if each.pod_uid not in uids]:
            # The watch's first list can come from an outdated cache.
            if (pods := await list_local_pods(self._agent.kube, self._agent.node.name)) is None:
                raise Retry
            known = {(pod.namespace, pod.name): pod for pod in pods}
            self._pending += [each for each in missing if gone(each, known.get(each.key))]
        self._adopted = []

    async def _disconnect_pending(self) -> None:
        while self._pending:
            interface = self._pending[0]
            current = self._agent.interfaces.get(interface.name) or self._stale.get(interface.name)
            if current and current.container_id == interface.container_id:
                with suppress(LinkNotFound):
                    await self._agent.host.run(partial(_set_down, interface.name))
                    logger.info("Disconnected Pod %s/%s, which was deleted before it stopped", *interface.key)
            del self._pending[0]


def _set_down(name: str, ipr: IPRoute) -> None:
    ipr.link("set", index=link_index(ipr, name), state="down")
