"""Track the members' heartbeats, report them in the ClusterSet, and delete the exports of former members."""

from __future__ import annotations

import asyncio
import math
import time
from datetime import datetime

from apis.multicluster import names
from client.informer import Index
from multicluster.conditions import cluster_status, condition, with_times
from multicluster.leader.context import Leader
from multicluster.store import Document, Snapshot, annotations_of, reconcile_loop, work_queue
from runtime import clock, log

logger = log.get(__name__)

CHECK_SECONDS = 5.0
DISCONNECTED_SECONDS = 30.0
EXPIRY_SECONDS = 24 * 3600.0
GRACE_SECONDS = 300.0
"""How long the leader itself must have missed a member before removing it: the outage may be the leader's."""


def _heartbeat(announce: Snapshot) -> str:
    return annotations_of(announce.document()).get(names.HEARTBEAT, "")


def _cluster_id(announce: Snapshot) -> str | None:
    cluster_id = str(announce.document().get("clusterID", ""))
    return cluster_id if announce.name == names.announce_name(cluster_id) else None


def _exporter(export: Snapshot) -> str | None:
    """Policies belong to the administrator, even if they name a cluster."""
    return None if export.kind == names.KIND_POLICY else export.cluster_id or None


class Members:
    def __init__(self, leader: Leader) -> None:
        self._leader = leader
        self._sets = leader.sets
        self._announces = leader.announces
        self._queue = work_queue("mc-members", self._reconcile_member)
        self._status = reconcile_loop("mc-leader-status", self._write_status)
        self._members = Index(self._announces, _cluster_id, self._queue.add)
        self._exports = Index(leader.exports, _exporter, self._queue.add)
        self._heartbeats: dict[str, float] = {}  # monotonic arrival times, by announce
        self._missing_since: dict[str, float] = {}  # by cluster ID
        self._announces.on_object(self._record_heartbeat)
        self._announces.on_change(self._status.trigger)
        self._sets.on_change(self._status.trigger)

    async def run(self) -> None:
        for store in (self._sets, self._announces, self._leader.exports):
            await store.wait_synced()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._queue.run())
            group.create_task(self._status.run())

    def _record_heartbeat(self, _: str, old: Snapshot | None, new: Snapshot | None) -> None:
        if old and not new:
            self._heartbeats.pop(old.name, None)
            if cluster_id := _cluster_id(old):  # it may have left before it got the finalizer
                self._missing_since[cluster_id] = -math.inf
        elif new and self._announces.synced and (not old or _heartbeat(old) != _heartbeat(new)):
            self._heartbeats[new.name] = time.monotonic()

    def _silence(self, announce: Snapshot) -> float:
        """Return the seconds since the last heartbeat. The member's clock counts only until one arrives."""
        if announce.name in self._heartbeats:
            return time.monotonic() - self._heartbeats[announce.name]
        try:
            return abs((clock.now() - datetime.fromisoformat(_heartbeat(announce))).total_seconds())
        except (ValueError, TypeError):
            return math.inf

    async def _reconcile_member(self, cluster_id: str) -> None:
        announce = next(iter(self._members[cluster_id]), None)
        finalizer = names.announce_finalizer(cluster_id)
        if announce and announce.deleting:
            await self._delete_exports(cluster_id)
            await self._announces.remove_finalizers(announce, finalizer)
        elif announce and (left := EXPIRY_SECONDS - self._silence(announce)) > 0:
            self._missing_since.pop(cluster_id, None)
            await self._announces.apply({"metadata": {"name": announce.name, "finalizers": [finalizer]}})
            self._queue.add_after(cluster_id, left)
        elif announce or cluster_id in self._exports.groups:
            await self._expire(cluster_id)
        else:
            self._missing_since.pop(cluster_id, None)

    async def _expire(self, cluster_id: str) -> None:
        now = time.monotonic()
        if (left := self._missing_since.setdefault(cluster_id, now) + GRACE_SECONDS - now) > 0:
            self._queue.add_after(cluster_id, left)
            return
        logger.info("Removing the member %r, whose MemberClusterAnnounce is expired or missing", cluster_id)
        await self._announces.delete(names.announce_name(cluster_id))
        await self._delete_exports(cluster_id)

    async def _delete_exports(self, cluster_id: str) -> None:
        # ClusterInfo goes first, so that peers close their tunnels before the member's identities disappear.
        for export in sorted(self._exports[cluster_id], key=lambda e: e.kind != names.KIND_CLUSTER_INFO):
            await self._leader.exports.delete(export.name)

    async def _write_status(self) -> float:
        for found in list(self._sets.objects.values()):
            cluster_set = found.document()
            await self._sets.set_status(cluster_set, self._build_status(cluster_set))
        return CHECK_SECONDS

    def _build_status(self, cluster_set: Document) -> Document:
        old, spec = cluster_set.get("status"), cluster_set.get("spec") or {}
        members = {each: self._readiness(self._members[each][0]) for each in sorted(self._members.groups)}
        ready = sum(each["status"] == "True" for each in members.values())
        if spec.get("clusterID") not in [each.get("clusterID") for each in spec.get("leaders", ())]:
            message = "In the leader cluster, spec.clusterID must equal spec.leaders[0].clusterID"
            overall = condition("Ready", False, "NotLeader", message)
        elif ready < len(members):
            overall = condition("Ready", False, "NoReadyCluster")
        else:
            overall = condition("Ready", True)
        status = {
            "totalClusters": len(members),
            "readyClusters": ready,
            "observedGeneration": cluster_set["metadata"].get("generation"),
            "conditions": with_times(old, [overall]),
            "clusterStatuses": [cluster_status(old, name, each) for name, each in members.items()],
        }
        return {key: value for key, value in status.items() if value}

    def _readiness(self, announce: Snapshot) -> Document:
        if self._silence(announce) < DISCONNECTED_SECONDS:
            return condition("Ready", True, "Connected", "Member Connected")
        message = f"No MemberClusterAnnounce update after {_heartbeat(announce)[:40]}"
        return condition("Ready", False, "Disconnected", message)
