"""Notify agent components when another process may have changed their host network state.

    kernel ─┬─ nfnetlink: nftables tables ────────────────────┐
            └─ rtnetlink: links, addresses, routes, rules, … ─┼─▶ HostSubscription ─▶ its owner reconciles
    /proc/sys, which has no events: polled every second ──────┘

Notifications carry no details, so a burst of changes or lost events cost the owner one resync. The agent's
own changes are ignored where they can be identified.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from agent.host.hostevents import (
    ENOUGH,
    LONGEST,
    Event,
    Kind,
    changed_tables,
    open_network,
    open_tables,
    read_event,
)
from agent.host.netlink_framing import OWN_PORTS
from agent.host.nft import UNKNOWN_PORT, Table
from runtime import log
from runtime.reading import rearm_reader

logger = log.get(__name__)

PACE = 0.1  # minimum seconds between notifications of address and route changes
TRUCE = 1.0  # the same for nftables tables, which cost more to replace
SETTINGS = 1.0  # seconds between polls of /proc/sys; each sysctl takes microseconds

_AT_ONCE = 256  # rtnetlink messages per callback
_MOST = 1024  # datagrams about tables per callback
_ALL = 1 << 16  # more than their socket holds
_LINK_SCOPE = 253


class HostSubscription:
    """The host state that one component watches. The component keeps the public attributes up to date."""

    def __init__(
        self,
        on_change: Callable[[], None] | None = None,
        *,
        tables: Collection[Table] = (),
        addresses: bool = False,
        routes: int = 0,
        routing_tables: Collection[int] = (),
    ) -> None:
        """Select the host changes for which ``on_change`` is called.

        ``addresses`` watches the addresses of all links. ``routes`` watches for the removal of routes with
        this protocol number. ``routing_tables`` watches every route and rule of these tables.
        """
        self.links: frozenset[int] = frozenset()  # indexes of the watched links
        self.neighbors: frozenset[bytes] = frozenset()
        self.settings: Mapping[str, str] = {}  # below /proc/sys; only those that can be set
        self.tables = tables
        self._addresses = addresses
        self._routes = routes
        self._routing_tables = routing_tables
        self._changed = asyncio.Event()
        self.on_change = on_change or self._changed.set
        self._notified_at = -TRUCE
        self._due = 0.0  # when the timer ends
        self._timer: asyncio.Handle | None = None

    async def wait(self, patience: float) -> None:
        """Wait up to ``patience`` seconds for a change since the last call. Use without ``on_change``."""
        with suppress(TimeoutError):
            async with asyncio.timeout(patience):
                await self._changed.wait()
        self._changed.clear()

    def notify(self, pause: float = 0.0) -> None:
        """Notify the owner, at least ``pause`` seconds after the previous notification."""
        loop = asyncio.get_running_loop()
        due = max(loop.time(), self._notified_at + pause)
        if self._timer is None or due < self._due:
            self.close()
            self._due, self._timer = due, loop.call_at(due, self._run_callback)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _run_callback(self) -> None:
        self._timer = None
        self._notified_at = asyncio.get_running_loop().time()
        self.on_change()

    def matters(self, event: Event, ours: bool) -> bool:
        """Return whether the event concerns this subscription. ``ours``: the agent caused it."""
        if event.kind is Kind.LINK:  # ignore the churn of Pods' links and link-local addresses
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
    """Dispatches host changes to subscriptions. Owned by ``Netlink``; subscribers must call ``start``."""

    def __init__(self, call: Callable[[Callable[[], Any]], asyncio.Future[Any]]) -> None:
        """Create the watcher. ``call`` runs a function in the netlink thread, whose namespace is watched."""
        self._call = call
        self._concerns: list[HostSubscription] = []
        self._network: socket.socket | None = None
        self._tables: socket.socket | None = None
        self._opening = asyncio.Lock()
        self._timer: asyncio.TimerHandle | None = None
        self._named: dict[str, float] = {}  # when each warning was last logged

    def follow(self, concern: HostSubscription) -> HostSubscription:
        if concern in self._concerns:
            return concern
        self._concerns.append(concern)
        for table in concern.tables:
            table.follow(partial(self._read_tables, _ALL), partial(self._disturbed, concern, table))
        return concern

    async def start(self) -> None:
        """Start watching. Idempotent. Raises OSError."""
        async with self._opening:
            if self._network is not None:
                return
            self._network, self._tables = await self._call(_open)
            loop = asyncio.get_running_loop()
            loop.add_reader(self._network.fileno(), self._read_network)
            if self._tables is not None:
                loop.add_reader(self._tables.fileno(), self._read_tables)
            self._compare_later()
        self._notify_all()  # earlier changes were missed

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

    def _notify_all(self) -> None:
        for concern in self._concerns:
            concern.notify()

    # The network.

    def _read_network(self) -> None:
        for _ in range(_AT_ONCE):
            if self._network is None:
                return
            try:
                event = read_event(self._network.recv(ENOUGH))
            except BlockingIOError:
                return
            except OSError:  # messages were lost
                rearm_reader(self._network, self._read_network)
                self._notify_all()
                return
            if event is not None:
                for concern in self._concerns:
                    if concern.matters(event, event.port in OWN_PORTS):
                        concern.notify(PACE)
                        if event.gone and event.port and event.kind in (Kind.ROUTE, Kind.RULE):
                            self._warn(f"deleted a {event.kind.value} of routing table {event.table}")

    def _warn(self, action: str) -> None:
        now = asyncio.get_running_loop().time()
        if now - self._named.get(action, -TRUCE) >= TRUCE:  # one change produces many events
            logger.warning("Another process has %s: restoring it", action)
            self._named[action] = now

    # Tables of nftables.

    def rewrite_tables(self) -> None:
        """Make all subscribers write their tables again, even if those are unchanged."""
        for concern in self._concerns:
            for table in concern.tables:
                table.invalidate()
                concern.notify()

    def _read_tables(self, limit: int = _MOST) -> None:
        """Drain pending nftables events, so that each table knows all of its writers so far."""
        for _ in range(limit):
            if self._tables is None:
                return
            try:
                data = self._tables.recv(LONGEST)
            except BlockingIOError:
                return
            except OSError:  # messages were lost
                rearm_reader(self._tables, self._read_tables)
                for concern in self._concerns:
                    for table in concern.tables:
                        table.heard(UNKNOWN_PORT)
                return
            for name, port in changed_tables(data):
                for concern in self._concerns:
                    for table in concern.tables:
                        if table.name == name:
                            table.heard(port)

    def _disturbed(self, concern: HostSubscription, table: Table) -> None:
        self._warn(f"changed the nftables table {table.name}")
        concern.notify(TRUCE)

    # Sysctls.

    def _compare_later(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(SETTINGS, self._compare)

    def _compare(self) -> None:
        wanted = [(concern, dict(concern.settings)) for concern in self._concerns if concern.settings]
        if wanted:
            self._call(partial(_differing, wanted)).add_done_callback(self._compared)
        else:
            self._compare_later()

    def _compared(self, comparing: asyncio.Future[list[HostSubscription]]) -> None:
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
        logger.warning("Failed to watch nftables, so changes will be detected late: %s", error)
        return network, None


def _differing(wanted: Collection[tuple[HostSubscription, Mapping[str, str]]]) -> list[HostSubscription]:
    return [concern for concern, settings in wanted if not all(is_set(*one) for one in settings.items())]


def is_set(key: str, value: str) -> bool:
    """Return whether a sysctl has this value, or is missing because its device is gone."""
    try:
        with open(f"/proc/sys/{key}", "rb", buffering=0) as file:
            return file.read(256).decode().strip() == value
    except OSError:
        return True
