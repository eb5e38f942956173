"""Tells whoever has put something into the host that somebody else may have changed it.

    kernel ─┬─ nfnetlink: tables of nftables ─────────────────┐
            └─ rtnetlink: links, addresses, routes, rules, … ─┼─▶ Concern ─▶ its owner compares and puts back
    /proc/sys, of which nobody tells: looked at each second ──┘

It says that something has changed, and not what: many changes at once, or news that got lost, cost the owner
one look. What the agent itself changes wakes nobody, as long as that can be told.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from agent.nodes.hostevents import (
    ENOUGH,
    LONGEST,
    Event,
    Kind,
    changed_tables,
    open_network,
    open_tables,
    read_event,
)
from agent.nodes.nft import Table
from runtime import log
from runtime.reading import read_on

logger = log.get(__name__)

PACE = 0.1  # seconds between two calls of an owner, when addresses and routes change all the time
TRUCE = 1.0  # and when somebody else changes a table all the time: to replace it costs more
SETTINGS = 1.0  # seconds between looks at /proc/sys, which take some microseconds for each setting

_AT_ONCE = 256  # messages about the network
_MOST = 1024  # datagrams about tables: as many as the socket holds
_SOMEBODY = -1  # nobody's port
_LINK_SCOPE = 253


class Concern:
    """What somebody has in the host. He sets the attributes that change with it."""

    def __init__(
        self,
        on_change: Callable[[], None] | None = None,
        *,
        tables: Collection[Table] = (),
        addresses: bool = False,
        routes: int = 0,
        routing_tables: Collection[int] = (),
    ) -> None:
        """``addresses``: whether those of all links matter. ``routes``: the protocol number of those whose
        removal does. ``routing_tables``: those of which every route and rule does."""
        self.links: frozenset[int] = frozenset()  # the indexes of those whose changes matter
        self.neighbors: frozenset[bytes] = frozenset()
        self.settings: Mapping[str, str] = {}  # below /proc/sys; only those that can be set
        self.tables = tables
        self._addresses = addresses
        self._routes = routes
        self._routing_tables = routing_tables
        self._changed = asyncio.Event()
        self.on_change = on_change or self._changed.set
        self._told = -TRUCE
        self._due = 0.0  # when the timer ends
        self._timer: asyncio.Handle | None = None

    async def wait(self, patience: float) -> None:
        """Until something has changed since the last call, at most ``patience`` seconds. For owners that have
        no ``on_change``."""
        with suppress(TimeoutError):
            async with asyncio.timeout(patience):
                await self._changed.wait()
        self._changed.clear()

    def notify(self, pause: float = 0.0) -> None:
        """Tell the owner, ``pause`` seconds after the last time at the earliest."""
        loop = asyncio.get_running_loop()
        due = max(loop.time(), self._told + pause)
        if self._timer is None or due < self._due:
            self.close()
            self._due, self._timer = due, loop.call_at(due, self._tell)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _tell(self) -> None:
        self._timer = None
        self._told = asyncio.get_running_loop().time()
        self.on_change()

    def matters(self, event: Event, ours: bool) -> bool:
        """``ours``: whether the agent itself did it."""
        if event.kind is Kind.LINK:  # pods come and go with links of their own, and with link-local addresses
            return event.device in self.links
        if event.kind is Kind.ADDRESS:
            return event.device in self.links or (self._addresses and event.scope != _LINK_SCOPE)
        if ours:
            return False
        if event.kind is Kind.NEIGHBOR:
            return event.neighbor in self.neighbors
        if event.table in self._routing_tables:
            return True
        if event.kind is Kind.RULE or not self._routes:
            return False
        return event.replaced if event.maker != self._routes else event.gone


class HostWatch:
    """``Netlink`` has one. Whoever follows something calls ``start`` before he relies on it."""

    def __init__(self, call: Callable[[Callable[[], Any]], asyncio.Future[Any]]) -> None:
        """``call`` has something done by the netlink thread, whose network namespace is watched."""
        self._call = call
        self._concerns: list[Concern] = []
        self._network: socket.socket | None = None
        self._tables: socket.socket | None = None
        self._opening = asyncio.Lock()
        self._timer: asyncio.TimerHandle | None = None
        self._named: dict[str, float] = {}  # when the log last had a table's name

    def follow(self, concern: Concern) -> Concern:
        if concern in self._concerns:
            return concern
        self._concerns.append(concern)
        for table in concern.tables:
            table.follow(self._read_tables, partial(self._disturbed, concern, table))
        return concern

    async def start(self) -> None:
        """Once is enough. Raises OSError."""
        async with self._opening:
            if self._network is not None:
                return
            self._network, self._tables = await self._call(_open)
            loop = asyncio.get_running_loop()
            loop.add_reader(self._network.fileno(), self._read_network)
            if self._tables is not None:
                loop.add_reader(self._tables.fileno(), self._read_tables)
            self._compare_later()
        self._tell_all()  # until now nobody was watching

    def close(self) -> None:
        for sock in (self._network, self._tables):
            if sock is not None:
                asyncio.get_running_loop().remove_reader(sock.fileno())
                sock.close()
        self._network = self._tables = None
        if self._timer is not None:
            self._timer.cancel()
        for concern in self._concerns:
            concern.close()

    def _tell_all(self) -> None:
        for concern in self._concerns:
            concern.notify()

    # The network.

    def _read_network(self) -> None:
        own = os.getpid()  # the netlink thread's port
        for _ in range(_AT_ONCE):
            if self._network is None:
                return
            try:
                event = read_event(self._network.recv(ENOUGH))
            except BlockingIOError:
                return
            except OSError:  # messages were lost
                read_on(self._network, self._read_network)
                self._tell_all()
                return
            if event is not None:
                for concern in self._concerns:
                    if concern.matters(event, event.port == own):
                        concern.notify(PACE)

    # Tables of nftables.

    def _read_tables(self) -> None:
        """All that is there: a table wants to know who has changed it until now."""
        for _ in range(_MOST):
            if self._tables is None:
                return
            try:
                data = self._tables.recv(LONGEST)
            except BlockingIOError:
                return
            except OSError:  # messages were lost
                read_on(self._tables, self._read_tables)
                for concern in self._concerns:
                    for table in concern.tables:
                        table.heard(_SOMEBODY)
                return
            for name, port in changed_tables(data):
                for concern in self._concerns:
                    for table in concern.tables:
                        if table.name == name:
                            table.heard(port)

    def _disturbed(self, concern: Concern, table: Table) -> None:
        now = asyncio.get_running_loop().time()
        if now - self._named.get(table.name, -TRUCE) >= TRUCE:  # one deed is told in many pieces
            logger.warning("Somebody else has changed the nftables table %s: it is put back", table.name)
            self._named[table.name] = now
        concern.notify(TRUCE)

    # Settings.

    def _compare_later(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(SETTINGS, self._compare)

    def _compare(self) -> None:
        wanted = [(concern, dict(concern.settings)) for concern in self._concerns if concern.settings]
        if wanted:
            self._call(partial(_differing, wanted)).add_done_callback(self._compared)
        else:
            self._compare_later()

    def _compared(self, comparing: asyncio.Future[list[Concern]]) -> None:
        if self._network is None or comparing.cancelled():
            return
        for concern in comparing.result():
            concern.notify(PACE)
        self._compare_later()


def _open() -> tuple[socket.socket, socket.socket | None]:
    network = open_network()
    try:
        return network, open_tables()
    except OSError as error:
        logger.warning("Changes of the host's packet filter are found late: %s", error)
        return network, None


def _differing(wanted: Collection[tuple[Concern, Mapping[str, str]]]) -> list[Concern]:
    return [concern for concern, settings in wanted if not all(is_set(*one) for one in settings.items())]


def is_set(key: str, value: str) -> bool:
    """Whether a setting below /proc/sys has this value, or is not there: its device is gone."""
    try:
        with open(f"/proc/sys/{key}", "rb", buffering=0) as file:
            return file.read(256).decode().strip() == value
    except OSError:
        return True
