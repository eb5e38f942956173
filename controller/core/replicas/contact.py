"""Probe the Kubernetes API, because a watch cannot tell a quiet cluster from a lost one."""

from __future__ import annotations

from typing import Final

from client.errors import ApiError, ConnectionFailed
from client.leaderelection.lease import LEASE
from client.resources import LEASES
from client.rest import RestClient
from runtime import log
from runtime.loopclock import loop_time

logger = log.get("controller.replicas")

PERIOD: Final = 2.0  # seconds between probes
QUICK: Final = 2.0  # seconds for a response of a healthy server
TIMEOUT: Final = 10.0  # seconds for any response
# Seconds until a state counts. It exceeds the time in which every replica notices that the API is back,
# and in which its watches reconnect.
LASTING: Final = 20.0


class ApiContact:
    """Classifies this replica's connection to the Kubernetes API. A slow API is neither lost nor steady."""

    def __init__(self, client: RestClient, namespace: str) -> None:
        self._client = client
        self._path = LEASES.path(namespace=namespace)
        self.reset()

    def reset(self) -> None:
        """Discard the results of all probes."""
        self._failures = 0  # consecutive
        self._since: float | None = None  # the start of the current run of failures or responses
        self._quick_since: float | None = None
        self._last = 0.0  # when the last probe ended

    @property
    def lost(self) -> bool:
        """Whether no probe has succeeded for a while. One timeout may be due to a pause of this process."""
        return self._failures > 1 and self._has_lasted(self._since)

    @property
    def restored(self) -> bool:
        """Whether all probes have succeeded for a while."""
        return not self._failures and self._has_lasted(self._since)

    @property
    def steady(self) -> bool:
        """Whether all probes have succeeded quickly for a while, and none is overdue."""
        return self._has_lasted(self._quick_since) and loop_time() - self._last <= PERIOD + QUICK

    def _has_lasted(self, since: float | None) -> bool:
        return since is not None and self._last - since >= LASTING

    async def probe(self) -> None:
        """Read the Lease. A list without a version also fails if kube-apiserver has lost etcd."""
        began, was_lost, failure, quick = loop_time(), self.lost, "", False
        try:
            query = {"fieldSelector": f"metadata.name={LEASE}"}
            await self._client.request("GET", self._path, query=query, timeout=TIMEOUT)
            quick = loop_time() - began <= QUICK
        except (ApiError, ConnectionFailed) as error:
            if not (isinstance(error, ApiError) and error.status == 429):  # a busy server still sends events
                failure = str(error)
        self._last, reached = loop_time(), not failure
        if self._since is None or reached == bool(self._failures):
            self._since = self._last if reached else began
        self._failures = 0 if reached else self._failures + 1
        if not quick:
            self._quick_since = None
        elif self._quick_since is None:
            self._quick_since = self._last
        if self.lost and not was_lost:
            logger.warning("This replica has lost the Kubernetes API: %s", failure)
