"""Serve LocalPacketCaptures: PacketCaptures for users who have rights in only one Namespace."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final

import msgspec

from apis.antrea.packetcaptures import PacketCapture, PacketCaptureSpec
from apis.schemas import definitions
from apis.validation.formats import dns_subdomain
from apiserver import errors
from apiserver.endpoints import Answer
from apiserver.request import Context
from apiserver.resources import Column, Object, ResourceInfo, Subresource
from client.errors import ApiError, ConnectionFailed
from client.resources import PACKET_CAPTURES
from client.rest import RestClient
from controller.core.api.namespaced import NamespacedView
from controller.core.api.resources import REACHABILITY
from controller.core.informers.inputs import Key
from controller.core.informers.tables import Table
from controller.features.packetcapture.files import FileRelay
from runtime.workqueue import WorkQueue

LOCAL_PACKET_CAPTURES: Final = ResourceInfo(
    REACHABILITY,
    "v1alpha1",
    "localpacketcaptures",
    "LocalPacketCapture",
    namespaced=True,
    short_names=("lpcap",),
    verbs=("create", "delete", "get", "list"),
    columns=(
        Column("Name", lambda capture: capture["metadata"]["name"], format="name"),
        Column("Captured-Packets", lambda capture: str(capture["status"].get("numberCaptured", 0))),
        Column("State", lambda capture: capture["status"].get("conditions", [{}])[-1].get("reason", "")),
    ),
    subresources=(Subresource("download", "LocalPacketCapture", ("get",)),),
    definitions=definitions(),
)
RETENTION: Final = 3600  # seconds from its creation


class LocalPacketCaptures(NamespacedView[PacketCapture]):
    limit_setting = "namespaceLimits.localPacketCaptures"

    def __init__(self, kube: RestClient, table: Table[PacketCapture], limit: int, relay: FileRelay) -> None:
        super().__init__(LOCAL_PACKET_CAPTURES, kube, table, PacketCapture, limit)
        self.subresources["download"] = self._download
        self._relay = relay

    def restrict(self, spec: Object, namespace: str) -> Object:
        # No check reads the cluster, so an error reveals nothing about other Namespaces.
        try:
            parsed = msgspec.convert(spec, PacketCaptureSpec)
            parsed.validate()
        except (msgspec.ValidationError, ValueError) as error:
            raise errors.bad_request(f"spec: {error}") from error
        if parsed.file_server is not None:  # the agent would send it the administrator's password
            message = "spec.fileServer: a LocalPacketCapture cannot upload its file; download it instead"
            raise errors.StatusError(403, "Forbidden", message)
        spec = {"source": {}, "destination": {}, **spec}
        for field, pod in (("source", parsed.source.pod), ("destination", parsed.destination.pod)):
            if pod is None:
                continue
            if pod.namespace not in ("", namespace):
                message = (
                    f"spec.{field}: a LocalPacketCapture can name only Pods of Namespace {namespace}. "
                    "Name a peer in another Namespace by its IP address"
                )
                raise errors.StatusError(403, "Forbidden", message)
            if dns_subdomain(pod.name):
                raise errors.bad_request(f"spec.{field}.pod.name is not a valid Kubernetes name")
            spec[field] = {**spec[field], "pod": {**spec[field]["pod"], "namespace": namespace}}
        return spec

    def visible_status(self, stored: PacketCapture) -> object:
        return msgspec.structs.replace(stored.status, file_path="")

    async def _download(self, ctx: Context, namespace: str, name: str, body: Object | None) -> Answer:
        return await self._relay.send(ctx, await self.find(namespace, name))


async def delete_expired(kube: RestClient, table: Table[PacketCapture], retention: float = RETENTION) -> None:
    """Delete each capture of the table when it expires, which frees its disk space. Runs until cancelled."""

    async def reconcile(key: Key) -> None:
        if (capture := table.heard.get(key)) is None:
            return
        metadata = capture.metadata
        age = (datetime.now(UTC) - datetime.fromisoformat(metadata.creation_timestamp)).total_seconds()
        if age < retention:
            queue.add_after(key, retention - age)
        else:
            await kube.delete(PACKET_CAPTURES.path(metadata.name), {"preconditions": {"uid": metadata.uid}})

    queue = WorkQueue(reconcile, name="localpacketcaptures", expected=(ApiError, ConnectionFailed), workers=1)
    with table.subscribed(lambda key, *_: queue.add(key)):
        for key in table.heard:
            queue.add(key)
        await queue.run()
