"""The Lease ``antrea-controller``: followed by a watch, claimed as the election says.

Whoever holds it writes for all replicas. Who that is, is known to each of them within milliseconds.
"""

from __future__ import annotations

import asyncio
import secrets
import socket
import time
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from apiserver.documents.clock import stamp_micro
from client.errors import ApiError, ConnectionFailed
from client.reflector import Reflector
from client.resources import LEASES
from client.rest import JSON, MERGE_PATCH, RestClient
from client.watch import WatchFrame
from controller.replicas.election import Claim, Election
from runtime import log
from runtime.backoff import Backoff
from runtime.timeouts import wait_for

logger = log.get("controller.replicas")

LEASE: Final = "antrea-controller"


class _Spec(msgspec.Struct, rename="camel"):
    holder_identity: str | None = None
    lease_duration_seconds: int | None = None
    lease_transitions: int | None = None


class _Meta(msgspec.Struct, rename="camel"):
    resource_version: str = ""


class _Lease(msgspec.Struct):
    metadata: _Meta = msgspec.field(default_factory=_Meta)
    spec: _Spec = msgspec.field(default_factory=_Spec)


_decode = msgspec.json.Decoder(_Lease).decode


def clock() -> float:
    """Seconds that also pass while the machine is suspended, and that nobody sets."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Leadership:
    """Takes part in the election while it runs."""

    def __init__(self, client: RestClient, namespace: str, pod: str) -> None:
        self.election = Election(f"{pod or socket.gethostname()}_{secrets.token_hex(4)}")
        self._client = client
        self._namespace = namespace
        self._listed = False
        self._wake = asyncio.Event()  # something has been heard
        self._changed = asyncio.Event()  # of this moment: the next change has another
        self._complaint = ""
        self._told = ("", False)

    @property
    def name(self) -> str:
        return self.election.name

    @property
    def leads(self) -> bool:
        return self.election.leads

    @property
    def holder(self) -> str:
        """The name of the replica that leads, empty where nobody does."""
        return self.election.holder

    def left(self) -> float:
        """For how many seconds this replica may write."""
        return self.election.left(clock())

    async def until(self, leads: bool) -> None:
        """Returns when this replica leads, or does not."""
        while self.election.leads is not leads:
            await self._changed.wait()

    async def run(self) -> None:
        """Never returns; cancel it, and `release`."""
        path = LEASES.path(namespace=self._namespace)
        patience = Backoff(initial=0.1, maximum=2, reset_after=5)
        reflector = Reflector(
            self._client, path, self, field_selector=f"metadata.name={LEASE}", backoff=patience
        )
        async with asyncio.TaskGroup() as group:
            group.create_task(reflector.run())
            group.create_task(self._take_part())

    async def release(self) -> None:
        """Let others take over at once. Call it when nothing is written any more."""
        claim = self.election.release()
        if claim is not None:
            await self._write(claim)
            self._tell()

    async def _take_part(self) -> None:
        while True:
            self._wake.clear()
            claim = self.election.claim(clock())
            if claim is not None:
                await self._write(claim)
            self._tell()
            wait = self.election.wait(clock())
            try:
                await wait_for(self._wake.wait(), min(wait, 60.0))
            except TimeoutError:
                pass

    def _tell(self) -> None:
        now = self.election.holder, self.election.leads
        if now == self._told:
            return
        self._told = now
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()
        if self.election.leads:
            logger.info("This replica leads, and writes for all of them")
        elif self.election.holder != self.name:
            logger.info("%s leads", self.election.holder or "Nobody")

    # --- writing ---

    async def _write(self, claim: Claim) -> None:
        began, patience = clock(), self.election.patience
        try:
            version = await self._send(claim, patience)
        except (ApiError, ConnectionFailed, msgspec.MsgspecError, ValueError) as error:
            now = clock()
            self.election.failed(began, now, in_time=now - began < patience)
            # Refused because somebody was quicker: the watch says who.
            expected = isinstance(error, ApiError) and error.status == 409
            if isinstance(error, ApiError) and error.status == 404 and claim.instead:
                self._gone()  # perhaps the watch has said so before the last answer came
            if not expected and str(error) != self._complaint:
                logger.warning("Cannot write the Lease %s/%s: %s", self._namespace, LEASE, error)
                self._complaint = str(error)
        else:
            self.election.won(claim, version, began, clock())
            self._complaint = ""

    async def _send(self, claim: Claim, patience: float) -> int:
        """The version that the Lease has now."""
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
            method, path, content_type = "PATCH", LEASES.path(LEASE, self._namespace), MERGE_PATCH
        else:
            metadata = {"name": LEASE, "namespace": self._namespace, "labels": {"app": "antrea"}}
            document = {
                "apiVersion": LEASES.api_version,
                "kind": "Lease",
                "metadata": metadata,
                "spec": spec,
            }
            method, path, content_type = "POST", LEASES.path(namespace=self._namespace), JSON
        answer = await self._client.request(
            method, path, body=document, content_type=content_type, timeout=patience
        )
        return int(_decode(answer.body).metadata.resource_version)

    # --- what the watch says ---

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
            logger.warning("The Lease %s/%s cannot be read: %s", self._namespace, LEASE, error)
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
