"""Create a Warning Event for a policy that a node cannot realize: one for each generation."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterable
from typing import Final

from apis.controlplane import v1beta2_pb2 as pb
from apis.controlplane.records import PolicyRecord
from apis.record import Change
from client import resources
from client.errors import ApiError, ConnectionFailed
from client.events import Subject, event
from client.rest import RestClient
from controller.core.status.realization import Realization
from runtime import log
from runtime.workqueue import WorkQueue

logger = log.get("controller.statuses")

REASON: Final = "RealizationFailed"
MAX_NOTE: Final = 1024  # bytes; the Kubernetes API takes no more
_KINDS: Final = {  # by the type in a policy's sourceRef
    "K8sNetworkPolicy": (resources.NETWORK_POLICIES, "NetworkPolicy"),
    "AntreaNetworkPolicy": (resources.POLICIES, "NetworkPolicy"),
    "AntreaClusterNetworkPolicy": (resources.CLUSTER_POLICIES, "ClusterNetworkPolicy"),
    "K8sClusterNetworkPolicy": (resources.CLUSTER_NETWORK_POLICIES, "ClusterNetworkPolicy"),
    "AdminNetworkPolicy": (resources.ADMIN_NETWORK_POLICIES, "AdminNetworkPolicy"),
    "BaselineAdminNetworkPolicy": (resources.BASELINE_ADMIN_NETWORK_POLICIES, "BaselineAdminNetworkPolicy"),
}


class FailureEvents:
    """Creates Warning Events for policies that nodes fail to realize.

    Every replica records failures, but only the leader calls ``run``.
    """

    def __init__(
        self, client: RestClient, realization: Realization, record: Callable[[str], PolicyRecord | None]
    ) -> None:
        self._client = client
        self._realization = realization
        self._record = record
        self._announced: dict[str, int | None] = {}  # failed policy → the generation that has an Event
        self._queue: WorkQueue[str] | None = None

    def failed(self, uid: str) -> None:
        if self._record(uid) is not None:
            self._announced.setdefault(uid, None)
            if self._queue is not None:
                self._queue.add(uid)

    def published(self, changes: Iterable[Change]) -> None:
        for change in changes if self._announced else ():
            if change.new is None and isinstance(change.old, PolicyRecord):
                self._announced.pop(change.old.name, None)

    async def run(self) -> None:
        self._queue = WorkQueue(
            self._announce,
            name="policy-events",
            expected=(ApiError, ConnectionFailed),
            complain=_log,
            workers=1,
        )
        try:
            for uid in self._announced:
                self._queue.add(uid)
            await self._queue.run()
        finally:
            self._queue = None

    async def _announce(self, uid: str) -> None:
        record = self._record(uid)
        if record is None or self._announced.get(uid) == record.generation:
            return
        notes = (
            f"Node {node}: {report.message}"
            for node, report in self._realization.of(uid).items()
            if report.failed and report.generation == record.generation
        )
        if note := next(notes, "").encode()[:MAX_NOTE].decode(errors="ignore"):
            source = pb.NetworkPolicy.FromString(record.body[record.source_at :]).sourceRef
            resource, kind = _KINDS[source.type]
            about = Subject(resource.api_version, kind, source.name, source.uid, source.namespace)
            body = event(about, "antrea-controller", socket.gethostname(), "Realize", REASON, note, "Warning")
            await self._client.create(about.path, body)
            if uid in self._announced:
                self._announced[uid] = record.generation


def _log(uid: str, error: Exception) -> None:
    logger.warning("Failed to create an Event for the policy with uid %s, retrying: %s", uid, error)
