"""Flush UDP conntrack entries whose Service endpoint is gone, so that the next packet is balanced again.

Unlike with TCP, a client that keeps sending would keep a dead entry alive forever. Entries are compared with
the current endpoints, so changes made while the agent was down are covered too.

One scan is not enough. OVS acknowledges a commit before it has revalidated the datapath's cached flows, and
until then those flows create new entries for the removed endpoint.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any, NamedTuple, Protocol

from agent.features.proxy.model import BalancedPort, Changes, PortKey
from agent.net.model import IPAddress
from runtime import log
from runtime.backoff import Backoff
from runtime.workqueue import WorkQueue

logger = log.get(__name__)

Place = tuple[IPAddress, int]  # address and port

# Seconds before each further scan. Revalidation usually takes milliseconds, but seconds on a busy Node.
RESCAN_DELAYS = (0.5, 5.0)


class Connection(NamedTuple):
    """A conntrack entry's Service address and endpoint. ``handle`` is private to the tracker."""

    destination: Place
    endpoint: Place
    handle: Any


class Tracker(Protocol):
    """Lists and deletes conntrack entries; ``trackers`` has one per datapath. Methods raise OSError."""

    async def balanced(self, version: int) -> Sequence[Connection]:
        """All UDP connections to Services of an IP version."""

    async def forget(self, version: int, connections: Collection[Connection]) -> None: ...


class _Port(NamedTuple):
    frontends: frozenset[tuple[IPAddress | None, int]]  # None: any address of the node
    endpoints: frozenset[Place]


class StaleConnections:
    """Flushes stale UDP conntrack entries of Services. Start it with ``run``."""

    def __init__(self, tracker: Tracker, *, of_ended_services: bool = True) -> None:
        """Create the cleaner. With ``of_ended_services``, it also flushes the entries of deleted frontends.

        The feature gate CleanupStaleUDPSvcConntrack sets that option.
        """
        self._tracker = tracker
        self._of_ended_services = of_ended_services
        self._ports: dict[PortKey, _Port] = {}  # how packets may have been balanced since the last ``apply``
        self._delays: dict[int, Iterator[float]] = {}  # before the remaining scans, by IP version
        self._queue = WorkQueue(
            self._flush,
            name="service-conntrack",
            expected=(OSError,),
            workers=1,
            patience=lambda: Backoff(0.5, 30),
        )

    def expect(self, changes: Changes) -> None:
        """Record changes about to be committed. Until ``apply``, both old and new endpoints are valid.

        Calls accumulate, because the flows of a failed commit are installed by any later one.
        """
        for key, port in changes.items():
            if port is not None and port.protocol == "UDP":
                coming = _port(port)
                if (before := self._ports.get(key)) is not None:
                    coming = _Port(before.frontends | coming.frontends, before.endpoints | coming.endpoints)
                self._ports[key] = coming

    def apply(self, changes: Changes) -> None:
        """Record committed changes, and schedule a flush if a UDP frontend or endpoint was removed."""
        if not self._delays:  # the first call
            self.schedule_flush()
        for key, port in changes.items():
            before, now = self._ports.pop(key, None), None
            if port and port.protocol == "UDP":
                now = self._ports[key] = _port(port)
            if before is not None and (
                now is None or before.frontends - now.frontends or before.endpoints - now.endpoints
            ):
                self.schedule_flush([key.version])

    def schedule_flush(self, versions: Iterable[int] = (4, 6)) -> None:
        """Schedule a series of scans. Before the first ``apply``, every connection would look stale."""
        for version in versions:
            self._delays[version] = iter(RESCAN_DELAYS)
            self._queue.add_unless_waiting(version)

    async def run(self) -> None:
        """Flush stale entries until cancelled."""
        await self._queue.run()

    async def _flush(self, version: int) -> None:
        delays = self._delays[version]  # a removal during this scan starts its own series
        found = await self._tracker.balanced(version)
        # Compare after the dump, so that every listed connection's endpoint is already known.
        if stale := self._stale(found):
            await self._tracker.forget(version, stale)
            logger.info("Flushed %d UDP connections to removed Service endpoints", len(stale))
        if delay := next(delays, None):
            self._queue.add_after(version, delay)

    def _stale(self, connections: Iterable[Connection]) -> list[Connection]:
        answering: dict[tuple[IPAddress | None, int], set[Place]] = {}
        for port in self._ports.values():
            for frontend in port.frontends:
                answering.setdefault(frontend, set()).update(port.endpoints)
        stale = []
        for connection in connections:
            ip, number = connection.destination
            endpoints = answering.get((ip, number), answering.get((None, number)))
            if self._of_ended_services if endpoints is None else connection.endpoint not in endpoints:
                stale.append(connection)
        return stale


def _port(port: BalancedPort) -> _Port:
    return _Port(
        frozenset((each.ip, each.port) for each in port.frontends),
        frozenset((each.ip, each.port) for each in (*(port.cluster or ()), *(port.local or ()))),
    )
