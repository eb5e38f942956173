"""UDP connections to Services whose endpoint is gone are forgotten, so that the next packet is balanced anew.

Conntrack leads each packet of a connection where the first one went. A client that goes on sending keeps a
connection of UDP alive for ever, also one that leads to nobody. (TCP has ends of its own.) What is stale
follows from what is balanced now: it does not matter whether this agent was there when the endpoint went.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Sequence
from typing import Any, NamedTuple, Protocol

from agent.model import IPAddress
from agent.proxy.model import BalancedPort, Changes, PortKey
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

Place = tuple[IPAddress, int]  # address and port


class Connection(NamedTuple):
    """Where the client sends, and who answers. ``handle`` is the tracker's own."""

    destination: Place
    endpoint: Place
    handle: Any


class Tracker(Protocol):
    """``agent.proxy.trackers`` has one for each datapath. Both methods raise OSError."""

    async def balanced(self, version: int) -> Sequence[Connection]:
        """All UDP connections to Services of an IP version."""

    async def forget(self, version: int, connections: Collection[Connection]) -> None: ...


class _Port(NamedTuple):
    frontends: frozenset[tuple[IPAddress | None, int]]  # None: any address of the node
    endpoints: frozenset[Place]


class StaleConnections:
    """``run`` it."""

    def __init__(self, tracker: Tracker, *, of_ended_services: bool = True) -> None:
        """``of_ended_services``: also where the whole address is gone (gate CleanupStaleUDPSvcConntrack)."""
        self._tracker = tracker
        self._of_ended_services = of_ended_services
        self._ports: dict[PortKey, _Port] = {}  # how packets may have been balanced since the last ``apply``
        self._suspect = {4, 6}  # IP versions to look at; in the beginning nobody knows
        self._wake = asyncio.Event()

    def expect(self, changes: Changes) -> None:
        """From any moment now on packets are balanced so, until ``apply`` perhaps also as before.

        That adds up: what a commit that failed has wanted gets into the switch with any other."""
        for key, port in changes.items():
            if port is not None and port.protocol == "UDP":
                coming = _port(port)
                if (before := self._ports.get(key)) is not None:
                    coming = _Port(before.frontends | coming.frontends, before.endpoints | coming.endpoints)
                self._ports[key] = coming

    def apply(self, changes: Changes) -> None:
        """Packets are balanced so."""
        for key, port in changes.items():
            before, now = self._ports.pop(key, None), None
            if port and port.protocol == "UDP":
                now = self._ports[key] = _port(port)
            if before is not None and (
                now is None or before.frontends - now.frontends or before.endpoints - now.endpoints
            ):
                self._suspect.add(key.version)
        if self._suspect:
            self._wake.set()

    async def run(self) -> None:
        """Never returns; cancel it."""
        backoff = Backoff(initial=0.5, maximum=30.0)
        while True:
            await self._wake.wait()
            self._wake.clear()
            try:
                while self._suspect:
                    await self._look(min(self._suspect))
            except (OSError, TimeoutError) as error:
                delay = backoff.next()
                logger.warning(
                    "UDP connections to endpoints that are gone may stay, next try in %.1f s: %s",
                    delay,
                    error,
                )
                self._wake.set()
                await asyncio.sleep(delay)
            else:
                backoff.reset()

    async def _look(self, version: int) -> None:
        self._suspect.discard(version)
        try:
            found = await self._tracker.balanced(version)
            # What balances now comes after that: a connection that is there began with something known here.
            stale = self._stale(found)
            if stale:
                await self._tracker.forget(version, stale)
        except BaseException:
            self._suspect.add(version)
            raise
        if stale:
            logger.info("%d UDP connections to Services had lost their endpoint and start anew", len(stale))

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
