"""Attach secondary interfaces during CNI ADD, and apply later edits of the Pod's annotation."""

from __future__ import annotations

import asyncio
from ipaddress import ip_address
from pathlib import Path

import msgspec
from pyroute2 import IPRoute

from agent.core.cni.errors import CONFIG_INTERFACE_FAILURE, CNIError
from agent.core.cni.locks import KeyedLocks
from agent.core.cni.mirrorpods import is_static
from agent.core.cni.requests import Request
from agent.core.context import Agent
from agent.core.interfaces import InterfaceChange
from agent.features.secondarynetwork.attacher import ERRORS, Attacher
from agent.features.secondarynetwork.networks import NetworkError, parse_selections
from agent.features.secondarynetwork.nodeconfig import BridgeController
from agent.features.secondarynetwork.pods import (
    NETWORK_STATUS,
    Pod,
    network_status,
    network_warnings,
    read_pod,
)
from agent.features.secondarynetwork.store import Store
from agent.host.gateway import FAMILY, link_index
from agent.net.model import IPAddress, PodInterface
from client.events import Subject, event
from client.informer import Informer
from client.listing import RawList
from client.resources import PODS
from runtime.tasks import Supervisor
from runtime.workqueue import WorkQueue

MAX_NOTE = 1024  # bytes in an Event's note


class SecondaryNetworkController:
    """Reconciles one sandbox at a time, keyed by its container ID."""

    def __init__(self, agent: Agent, directory: Path) -> None:
        self._agent = agent
        self._store = Store(directory)
        self._bridge = BridgeController(agent, self._store)
        self._attacher = Attacher(agent, self._store, self._bridge)
        self._locks = KeyedLocks()
        self._queue: WorkQueue[str] = WorkQueue(self._reconcile, name="secondary-network", expected=ERRORS)
        self._pods = Informer("Pod", read_pod)
        self._pods.on_object(self._on_pod)
        self._reported: dict[str, set[str]] = {}  # the notes of each sandbox's current Events

    async def restore(self) -> None:
        await asyncio.to_thread(self._store.load)

    def start(self, supervisor: Supervisor) -> None:
        self._bridge.on_lost(self._queue.add_unless_waiting)
        self._bridge.start(supervisor)
        self._agent.interfaces.subscribe(self._on_primary)
        for interface in self._store:
            self._queue.add(interface.container_id)
        self._agent.local_pods.add(self._pods)
        supervisor.start("secondary-network", self._queue.run)

    def _on_pod(self, _key: str, _old: Pod | None, pod: Pod | None) -> None:
        if pod is not None and (primary := self._agent.interfaces.by_pod(pod.namespace, pod.name)):
            self._queue.add(primary.container_id)

    def _on_primary(self, change: InterfaceChange) -> None:
        if change.new is None:
            self._queue.add(change.interface.container_id)

    async def attach(self, request: Request) -> None:
        try:
            async with self._locks.hold(request.container_id):
                primary = self._agent.interfaces.by_container(request.container_id)[0]
                if pod := self._cached_pod(primary) or await self._fetch_pod(primary):
                    await self._apply(pod, primary, request.netns)
        except ERRORS as error:
            raise CNIError(CONFIG_INTERFACE_FAILURE, str(error)) from error
        self._queue.add(request.container_id)

    async def detach(self, container_id: str) -> None:
        try:
            async with self._locks.hold(container_id):
                await self._delete_all(container_id)
                await self._attacher.release_unrecorded(container_id)
        except ERRORS as error:
            raise CNIError(
                CONFIG_INTERFACE_FAILURE, f"failed to delete a secondary interface: {error}"
            ) from error

    def _cached_pod(self, primary: PodInterface) -> Pod | None:
        pod = self._pods.objects.get(f"{primary.namespace}/{primary.pod}")
        return pod if pod is not None and pod.owns(primary) else None

    async def _fetch_pod(self, primary: PodInterface) -> Pod | None:
        if is_static(primary.pod_uid):  # its mirror Pod triggers a reconciliation
            return None
        query = {"fieldSelector": f"metadata.name={primary.pod}"}
        body = await self._agent.kube.get(PODS.path(namespace=primary.namespace), query)
        pods = map(read_pod, msgspec.json.decode(body, type=RawList).items or ())
        return next((pod for pod in pods if pod.owns(primary)), None)

    async def _apply(self, pod: Pod, primary: PodInterface, netns: str) -> None:
        await self._attacher.apply(primary, netns, parse_selections(pod.annotations.networks, pod.namespace))

    async def _delete_all(self, container_id: str) -> None:
        for interface in self._store.of_container(container_id):
            await self._attacher.delete(interface)
        self._reported.pop(container_id, None)

    async def _reconcile(self, container_id: str) -> None:
        async with self._locks.hold(container_id):
            primary = next(iter(self._agent.interfaces.by_container(container_id)), None)
            if primary is None:
                await self._delete_all(container_id)
                return
            if (pod := self._cached_pod(primary)) is None:
                return
            netns = primary.netns
            try:
                await self._apply(pod, primary, netns)
            except NetworkError as error:
                await self._report(pod, container_id, "SecondaryNetworkFailed", [str(error)])
                raise
            finally:
                await self._write_status(pod, primary, netns)
            warnings = network_warnings(pod, self._store.of_container(container_id))
            await self._report(pod, container_id, "SecondaryNetworkIgnored", warnings)

    async def _write_status(self, pod: Pod, primary: PodInterface, netns: str) -> None:
        # The watch may not yet show the previous write. Its event triggers another comparison.
        status = ""
        if ready := [each for each in self._store.of_container(primary.container_id) if each.ready]:
            gateways = await self._agent.host.run(lambda ipr: _default_gateways(ipr, primary), netns)
            status = network_status(primary, gateways, ready)
        if status != pod.annotations.status and (status or pod.has_own_status):
            metadata = {"uid": pod.uid, "annotations": {NETWORK_STATUS: status or None}}
            await self._agent.kube.patch(
                PODS.path(pod.name, pod.namespace, subresource="status"), {"metadata": metadata}
            )

    async def _report(self, pod: Pod, container_id: str, reason: str, messages: list[str]) -> None:
        """Create a Warning Event for each message that the previous call for this sandbox did not have."""
        reported = self._reported.setdefault(container_id, set())
        reported.intersection_update(messages)
        subject = Subject("v1", "Pod", pod.name, pod.uid, pod.namespace)
        for message in messages:
            if message not in reported:
                node, note = self._agent.node.name, message.encode()[:MAX_NOTE].decode(errors="ignore")
                body = event(subject, "antrea-agent", node, "Attach", reason, note, "Warning")
                await self._agent.kube.create(subject.path, body)
                reported.add(message)


def _default_gateways(ipr: IPRoute, primary: PodInterface) -> list[IPAddress]:
    index = link_index(ipr, primary.ifname)
    return [
        ip_address(route.get("gateway"))
        for ip in primary.ips
        for route in ipr.get_routes(family=FAMILY[ip.version])
        if route["dst_len"] == 0 and route.get("oif") == index and route.get("gateway")
    ]
