"""Write the status of custom resources when it differs from the desired status.

`due` queues a callback that computes the status just before the write, so many reports coalesce into a few
writes. `seen` supplies the stored status, so a restart rewrites nothing. Only the leader writes; standbys
keep the queue for failover. Writes carry the resourceVersion, so a former leader cannot overwrite its
successor.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec

from apis.kubernetes.meta import Condition, VersionedObject
from client.errors import ApiError, ConnectionFailed
from client.resources import CLUSTER_POLICIES, POLICIES, Resource
from client.rest import RestClient
from runtime import log
from runtime.backoff import Backoff
from runtime.clock import now_text
from runtime.metrics import unsuffixed_counter
from runtime.pace import Pace
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get("controller.statuses")

CALM = 0.1  # minimum seconds between the starts of two rounds, to batch changes
# The status of a policy on thousands of Nodes is slow to compute, so such rounds are up to MAX_CALM apart.
COMPUTE_SHARE, MAX_CALM = 0.03, 1.0
WRITES_PER_ROUND = 100  # for one Namespace; then the others get their turn

_UPDATES = {
    resource: unsuffixed_counter(
        f"antrea_controller_{name}_status_updates", f"Status updates of {name.upper()}s."
    )
    for resource, name in ((CLUSTER_POLICIES, "acnp"), (POLICIES, "annp"))
}


class Target(NamedTuple):
    """Identifies an object whose status is managed."""

    resource: Resource
    namespace: str
    name: str


Status = Any  # a struct, with ``conditions`` or without
Compute = Callable[[], Status | None]  # None: nothing is to be written


class Statuses:
    """Queues and writes status updates of custom resources.

    Only objects that were passed to `seen` are updated. ``written`` is called after each write.
    """

    def __init__(
        self, client: RestClient, written: Callable[[], None] = lambda: None, name: str = "status"
    ) -> None:
        self._client = client
        self._written = written
        self._present: dict[Target, Status] = {}
        self._versions: dict[Target, str] = {}
        self._due: dict[Target, Compute] = {}
        self._outdated: dict[Target, Compute] = {}  # due once a newer version has been seen
        self._refused: dict[Target, Compute] = {}  # rejected writes, retried with backoff
        self._writes = Counter[str]()  # in this round, by Namespace
        self._loop = ReconcileLoop(name, self._reconcile)
        self._retry_at: float | None = None  # when the refused statuses are due again
        self._outage = Backoff(initial=0.5, maximum=3)  # each attempt is a single request
        self._complaint = ""
        self._compute_seconds = 0.0  # processor time of the current round

    def due(self, target: Target, compute: Compute) -> None:
        """Queue the object for a status update."""
        self._due[target] = compute
        self._loop.trigger()

    def forget(self, target: Target) -> None:
        """Drop all state of a deleted object."""
        for known in (self._present, self._versions, self._due, self._outdated, self._refused):
            known.pop(target, None)

    def seen(self, target: Target, status: Status | None, version: str) -> None:
        """Record the stored status. Also call `due`, because another client may have changed it."""
        self._versions[target] = version
        if target in self._outdated:
            self._due.setdefault(target, self._outdated.pop(target))
            self._loop.trigger()
        if status is None:
            self._present.pop(target, None)
        else:
            self._present[target] = status

    def present(self, target: Target) -> Status | None:
        return self._present.get(target)

    async def run(self) -> None:
        """Write queued statuses until cancelled. Can be restarted."""
        self._outage.reset()
        self._retry_at = None
        await self._loop.run(Backoff(initial=0.5, maximum=60))

    async def _reconcile(self, refusals: Backoff) -> float | None:
        now = asyncio.get_running_loop().time
        began, self._loop.cooldown = now(), 0
        if self._retry_at is not None and began >= self._retry_at:
            self._retry_at = None
            self._due = self._refused | self._due
        if self._due:
            self._compute_seconds = 0.0
            await self._round()
            calm = max(CALM, min(MAX_CALM, self._compute_seconds / COMPUTE_SHARE))
            self._loop.cooldown = max(0, began + calm - now())
        if self._due:
            self._loop.trigger()
        if not self._refused:
            self._retry_at = None
            refusals.reset()
        elif self._retry_at is None:
            self._retry_at = now() + refusals.next()
        return None if self._retry_at is None else self._retry_at - now()

    async def _round(self) -> None:
        """Process each queued object at most once, so that a busy object cannot starve the others."""
        pace, complained = Pace(), False
        self._writes.clear()
        for target in list(self._due):
            if pace.due():
                await pace.yield_to_loop()
            if self._writes[target.namespace] >= WRITES_PER_ROUND:
                continue
            compute = self._due.pop(target, None)
            if compute is None:
                continue
            self._outdated.pop(target, None)
            self._refused.pop(target, None)
            try:
                await self._settle(target, compute)
            except (ApiError, ConnectionFailed) as error:
                code = error.status if isinstance(error, ApiError) else 503
                # 404: the object was just deleted, or a starting API server does not serve the kind yet.
                if code != 404 and not complained:
                    complained = True
                    self._complain(target, error)
                if code < 500 and code not in (401, 429):
                    self._keep(self._refused, target, compute)
                    continue
                self._keep(self._due, target, compute)  # an outage: other writes would fail too
                raise Retry(self._outage.next()) from error
            except BaseException:  # usually cancellation; retry in the next leadership term
                self._keep(self._due, target, compute)
                raise
        self._outage.reset()
        if not self._refused:
            self._complaint = ""

    def _keep(self, place: dict[Target, Compute], target: Target, compute: Compute) -> None:
        """Put a status update in the retry queue ``place``, unless the object is gone or has a
        newer update.
        """
        if target in self._versions and target not in self._due:
            place[target] = compute

    def _complain(self, target: Target, error: Exception) -> None:
        if str(error) != self._complaint:
            logger.warning("Cannot write the status of %s: %s", "/".join(filter(None, target[1:])), error)
        self._complaint = str(error)

    async def _settle(self, target: Target, compute: Compute) -> None:
        version = self._versions.get(target)
        if version is None:
            return
        began = time.thread_time()
        status, present = compute(), self._present.get(target)
        self._compute_seconds += time.thread_time() - began
        if status is None or (present is not None and _content(status) == _content(present)):
            return
        self._writes[target.namespace] += 1
        status = _dated(status, present)
        path = target.resource.path(target.name, target.namespace, "status")
        document = {"metadata": {"resourceVersion": version}, "status": msgspec.to_builtins(status)}
        try:
            body = await self._client.patch(path, document)
        except ApiError as error:
            if error.status != 409:
                raise
            self._keep(
                self._outdated if self._versions.get(target) == version else self._due, target, compute
            )
            return
        if self._versions.get(target) == version:  # otherwise the watch may be ahead of the response
            self._versions[target] = msgspec.json.decode(body, type=VersionedObject).metadata.resource_version
            self._present[target] = status
        if target.resource in _UPDATES:
            _UPDATES[target.resource].inc()
        self._outage.reset()
        self._written()


def _content(status: Status) -> Any:
    """Return the status without timestamps, for comparison."""
    if not hasattr(status, "conditions"):
        return status
    return msgspec.structs.replace(status, conditions=tuple(map(_undated, status.conditions or ())))


def _undated(condition: Condition) -> Condition:
    return msgspec.structs.replace(condition, last_transition_time=None)


def _dated(status: Status, present: Status | None) -> Status:
    """Set lastTransitionTime on the conditions, keeping it for those that are unchanged."""
    if not hasattr(status, "conditions"):
        return status
    before = {each.type: each for each in getattr(present, "conditions", None) or ()}

    def dated(condition: Condition) -> Condition:
        old = before.get(condition.type)
        same = old is not None and _undated(old) == _undated(condition)
        time = old.last_transition_time if old is not None and same else None
        return msgspec.structs.replace(condition, last_transition_time=time or now_text())

    return msgspec.structs.replace(status, conditions=tuple(map(dated, status.conditions or ())))


def condition(kind: str, holds: bool, reason: str = "", message: str = "") -> Condition:
    return Condition(kind, "True" if holds else "False", None, reason, message)
