"""Watch and write the Lease ``antrea-controller`` for leader election.

Its holder writes on behalf of all replicas. The watch reports a new holder within milliseconds.
"""

from __future__ import annotations

import asyncio
import secrets
import socket
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec

from apis.kubernetes.meta import VersionMeta
from client import healthreport
from client.errors import ApiError, ConnectionFailed
from client.leaderelection.election import SECONDS, Claim, Election
from client.reflector import Reflector
from client.resources import LEASES
from client.rest import JSON, MERGE_PATCH, RestClient
from client.watch import WatchFrame
from runtime import log
from runtime.backoff import Backoff
from runtime.clock import stamp_micro
from runtime.timeouts import wait_for

logger = log.get("controller.replicas")

LEASE: Final = "antrea-controller"
RELEASE_TIMEOUT: Final = 2.5  # seconds; the process has four to exit, however long the Lease is
_ERRORS: Final = (ApiError, ConnectionFailed, msgspec.MsgspecError, ValueError)


class _Spec(msgspec.Struct, rename="camel"):
    holder_identity: str | None = None
    lease_duration_seconds: int | None = None
    lease_transitions: int | None = None


class _Lease(msgspec.Struct):
    metadata: VersionMeta = msgspec.field(default_factory=VersionMeta)
    spec: _Spec = msgspec.field(default_factory=_Spec)


class _LeaseList(msgspec.Struct):
    items: list[_Lease]


_decode = msgspec.json.Decoder(_Lease).decode


def clock() -> float:
    """Return monotonic seconds that include time spent suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Leadership:
    """Runs leader election for this replica. With ``reports_health``, each renewal carries its findings."""

    def __init__(
        self,
        client: RestClient,
        namespace: str,
        pod: str,
        lease: str = LEASE,
        lease_seconds: int = SECONDS,
        reports_health: bool = False,
    ) -> None:
        self._lease = lease
        self._reports_health = reports_health
        name = f"{pod or socket.gethostname()}_{secrets.token_hex(4)}"
        self.election = Election(name, lease_seconds=lease_seconds)
        self._client = client
        self._namespace = namespace
        self._listed = False
        self._wake = asyncio.Event()  # set by Lease events
        self._changed = asyncio.Event()  # set and replaced on each leadership change
        self._complaint = ""
        self._notified = ("", False)
        self._nodes: set[str] = set()

    @property
    def name(self) -> str:
        return self.election.name

    @property
    def leads(self) -> bool:
        return self.election.leads

    @property
    def holder(self) -> str:
        """The leader's name, or "" if there is none."""
        return self.election.holder

    def left(self) -> float:
        """Return how many seconds this replica may still write."""
        return self.election.left(clock())

    def node_changed(self, key: tuple[str, str], node: object | None) -> None:
        """Record a Node update, or its deletion (None). The Lease's duration depends on their number."""
        if node is None:
            self._nodes.discard(key[1])
        else:
            self._nodes.add(key[1])
        self.election.cluster_size = len(self._nodes)

    async def until(self, leads: bool) -> None:
        """Wait until this replica is the leader or, if ``leads`` is false, until it is not."""
        while self.election.leads is not leads:
            await self._changed.wait()

    async def run(self) -> None:
        """Take part in the election until cancelled. Call `release` afterwards."""
        path = LEASES.path(namespace=self._namespace)
        patience = Backoff(initial=0.1, maximum=2, reset_after=5)
        reflector = Reflector(
            self._client, path, self, field_selector=f"metadata.name={self._lease}", backoff=patience
        )
        async with asyncio.TaskGroup() as group:
            group.create_task(reflector.run())
            group.create_task(self._take_part())

    async def release(self) -> None:
        """Free the Lease for immediate takeover. Call it after all writes have ended."""
        claim = self.election.release()
        if claim is None:
            return
        try:
            await wait_for(self._release(claim), RELEASE_TIMEOUT)
        except TimeoutError:
            logger.warning("Releasing the Lease timed out; other replicas wait until it expires")
        self._notify()

    async def _release(self, claim: Claim) -> None:
        await self._write(claim)
        if self.holder != self.name:
            return
        # A renewal that was cancelled may have succeeded, and so have changed the resourceVersion.
        with suppress(*_ERRORS):
            query = {"fieldSelector": f"metadata.name={self._lease}"}  # the role allows list, but not get
            body = await self._client.get(LEASES.path(namespace=self._namespace), query)
            for lease in msgspec.json.decode(body, type=_LeaseList).items:
                if lease.spec.holder_identity == self.name:
                    version = int(lease.metadata.resource_version)
                    await self._write(msgspec.structs.replace(claim, instead=version))

    async def _take_part(self) -> None:
        while True:
            self._wake.clear()
            claim = self.election.claim(clock())
            if claim is not None:
                await self._write(claim)
            self._notify()
            wait = self.election.wait(clock())
            try:
                await wait_for(self._wake.wait(), min(wait, 60.0))
            except TimeoutError:
                pass

    def _notify(self) -> None:
        now = self.election.holder, self.election.leads
        if now == self._notified:
            return
        self._notified = now
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()
        if self.election.leads:
            logger.info("This replica is now the leader")
        elif self.election.holder != self.name:
            logger.info("%s leads", self.election.holder or "No replica")

    # --- writing ---

    async def _write(self, claim: Claim) -> None:
        began, patience = clock(), self.election.patience
        try:
            version = await self._send(claim, patience)
        except _ERRORS as error:
            now = clock()
            self.election.failed(began, now, in_time=now - began < patience)
            # A conflict means that another replica won; the watch will report it.
            expected = isinstance(error, ApiError) and error.status == 409
            if isinstance(error, ApiError) and error.status == 404 and claim.instead:
                self._gone()  # the DELETED event may have preceded the last response
            if not expected and str(error) != self._complaint:
                logger.warning("Cannot write the Lease %s/%s: %s", self._namespace, self._lease, error)
                self._complaint = str(error)
        else:
            self.election.won(claim, version, began, clock())
            self._complaint = ""

    async def _send(self, claim: Claim, patience: float) -> int:
        """Create or patch the Lease, and return its new resourceVersion."""
        now = stamp_micro()
        spec: dict[str, Any] = {
            "holderIdentity": claim.holder,
            "leaseDurationSeconds": claim.seconds,
            "leaseTransitions": claim.transitions,
            "renewTime": now,
        }
        if claim.holder != self.election.holder:
            spec["acquireTime"] = now
        if claim.instead:
            document: dict[str, Any] = {"metadata": {"resourceVersion": str(claim.instead)}, "spec": spec}
            method, path, content_type = "PATCH", LEASES.path(self._lease, self._namespace), MERGE_PATCH
        else:
            metadata = {"name": self._lease, "namespace": self._namespace, "labels": {"app": "antrea"}}
            document = {
                "apiVersion": LEASES.api_version,
                "kind": "Lease",
                "metadata": metadata,
                "spec": spec,
            }
            method, path, content_type = "POST", LEASES.path(namespace=self._namespace), JSON
        if self._reports_health:
            document["metadata"]["annotations"] = healthreport.annotation(healthreport.current(), self.name)
        answer = await self._client.request(
            method, path, body=document, content_type=content_type, timeout=patience
        )
        return int(_decode(answer.body).metadata.resource_version)

    # --- watch handlers ---

    async def list_started(self) -> None:
        self._listed = False

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        for item in items:
            self._listed = True
            self._heard(item, listed=True)

    async def list_finished(self) -> None:
        if not self._listed:
            self._gone()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        for event in events:
            if event.type == "DELETED":
                self._gone()
            else:
                self._heard(event.object)

    def _gone(self) -> None:
        self.election.heard(0, "", 0, 0, clock())
        self._wake.set()

    def _heard(self, raw: bytes | msgspec.Raw, listed: bool = False) -> None:
        try:
            lease = _decode(raw)
            version = int(lease.metadata.resource_version)
        except (msgspec.MsgspecError, ValueError) as error:
            logger.warning("The Lease %s/%s cannot be read: %s", self._namespace, self._lease, error)
            return
        spec = lease.spec
        self.election.heard(
            version,
            spec.holder_identity or "",
            spec.lease_duration_seconds or 1,
            spec.lease_transitions or 0,
            clock(),
            listed,
        )
        self._wake.set()
