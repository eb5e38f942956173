"""Delay a new Pod's connectivity until its policies are realized.

After all events caused by a Pod, the controller sends a marker with the Pod's UID. CNI ADD registers the
interface, waits until the marker has arrived and all earlier events are realized, and only then installs the
Pod's flows.

Without a controller, agent.core.cni.offline decides whether the Pod may start. Upstream's controller sends no
markers, so with it ADD waits for all events received so far.
"""

from __future__ import annotations

import asyncio
import enum
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from contextlib import suppress

from agent.datapath.pipeline.results import ProgrammerError
from runtime import log
from runtime.loopclock import loop_time
from runtime.timeouts import wait_for, wait_for_event

logger = log.get(__name__)

MAX_MARKERS = 16384  # UIDs remembered; allows for churn of some hundreds of Pods
REVALIDATION_TIMEOUT = 1.0  # seconds; resolvers must not give up on a Node that is merely busy


class Readiness(enum.Enum):
    REALIZED = "realized"  # the policies of the pod are in the datapath
    TIMED_OUT = "timed out"  # the controller has not confirmed this Pod; retry later
    FROM_DISK = "from disk"  # no controller; the last known policies are realized


class PolicyReadiness:
    """Tracks received and realized events, so that CNI ADD can wait for a Pod's policies."""

    def __init__(self, is_connected: Callable[[], bool], has_markers: Callable[[], bool]) -> None:
        self._is_connected = is_connected
        self._has_markers = has_markers
        self._markers: OrderedDict[str, int] = OrderedDict()  # UID → event count at its marker
        self._received = 0
        self._realized = -1
        self._last_name_change = 0  # the event count
        self._names_enforced = 0  # the last such change that cached flows are known to follow
        self.wait_enforced: Callable[[], Awaitable[None]] | None = None  # for the datapath's cache
        self._synced = False
        self._disconnected_since = loop_time()
        self._changed = asyncio.Event()
        self.unconfirmed = 0  # Pods that started without a controller
        self.gated = False  # agent.core.cni.offline decides whether such Pods start, and counts them

    # --- called by the policy controller ---

    @property
    def received(self) -> int:
        return self._received

    def note_received(self) -> None:
        """Count a received policy event that is not yet in the datapath."""
        self._received += 1

    def note_name_change(self) -> None:
        """Count a change in the addresses of FQDN rules that is not yet in the datapath."""
        self.note_received()
        self._last_name_change = self._received

    def note_marker(self, uid: str) -> None:
        self._markers[uid] = self._received
        self._markers.move_to_end(uid)
        while len(self._markers) > MAX_MARKERS:
            self._markers.popitem(last=False)
        self._wake()

    def note_synced(self) -> None:
        """Record that a controller has sent the full state."""
        self._synced = True
        self._wake()

    def note_realized(self, received: int) -> None:
        """Record that all events up to the count ``received`` are realized."""
        if received > self._realized:
            self._realized = received
            self._wake()

    def note_connection(self, connected: bool) -> None:
        if not connected:
            self._disconnected_since = loop_time()
        self._wake()

    def _wake(self) -> None:
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()

    # --- called by CNI ADD ---

    async def wait(self, pod_uid: str, timeout: float) -> Readiness:
        """Wait up to ``timeout`` seconds until the Pod's policies are realized. Does not raise.

        Call it once the Pod's interface is in the interface store. Without a UID, it waits for the events
        received so far. It does not wait for a controller that has been disconnected longer than ``timeout``.
        """
        deadline = loop_time() + timeout
        floor = self._received
        while True:
            now = loop_time()
            if self._is_connected():
                if self._synced and self._is_realized(pod_uid, floor):
                    return Readiness.REALIZED
            elif now - self._disconnected_since > timeout and self._realized >= floor:
                return self._from_disk(pod_uid)
            if now >= deadline:
                break
            await wait_for_event(self._changed, deadline)
        if not self._is_connected() and self._realized >= floor:
            return self._from_disk(pod_uid)
        return Readiness.TIMED_OUT

    async def wait_realized(self, timeout: float) -> bool:
        """Wait until all events received so far are realized. Return False on timeout."""
        return await self._wait_until(self._received, timeout)

    async def wait_names_realized(self, timeout: float) -> bool:
        """Wait until FQDN rules have the addresses learned so far. Return False on timeout.

        It does not wait for later events, so policy changes do not delay responses with known addresses.
        """
        change = self._last_name_change
        if not await self._wait_until(change, timeout):
            return False
        if self.wait_enforced is not None and self._names_enforced < change:
            with suppress(TimeoutError, ProgrammerError):
                await wait_for(self.wait_enforced(), REVALIDATION_TIMEOUT)
            self._names_enforced = change
        return True

    async def _wait_until(self, floor: int, timeout: float) -> bool:
        deadline = loop_time() + timeout
        while self._realized < floor:
            changed = self._changed
            try:
                await wait_for(changed.wait(), deadline - loop_time())
            except TimeoutError:
                return False
        return True

    def is_confirmed(self, pod_uid: str) -> bool:
        """Return whether a controller has sent this Pod's policies, and they are in the datapath."""
        return pod_uid in self._markers and self._realized >= self._markers[pod_uid]

    def _is_realized(self, uid: str, floor: int) -> bool:
        if uid and self._has_markers():
            marker = self._markers.get(uid)
            return marker is not None and self._realized >= max(marker, floor)
        return self._realized >= floor

    def _from_disk(self, pod_uid: str) -> Readiness:
        if not self.gated:
            self.note_unconfirmed(pod_uid)
        return Readiness.FROM_DISK

    def note_unconfirmed(self, pod_uid: str) -> None:
        """Count a Pod that starts although no controller has sent its policies."""
        self.unconfirmed += 1
        logger.warning(
            "No controller is connected: the Pod with uid %s starts with the policies that this node has",
            pod_uid or "(unknown)",
        )
