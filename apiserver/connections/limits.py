"""Limit connections and concurrent TLS handshakes, in total and per source address.

A handshake costs memory and time, and a client may leave it unfinished. Connections beyond an address's
handshake limit wait, so thousands of silent ones delay only that address and cost little more than file
descriptors. At the total limit, the address with the most handshakes loses one to an address with few.

Only a few handshakes start in each event-loop iteration, so thousands of agents that connect at once leave
time for other work. Urgent addresses, such as that of kubelet's health checks, go first.
"""

from __future__ import annotations

import asyncio
import ipaddress
import math
import time
from collections import Counter, OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field

YOUNG_SECONDS = 2.0
"""The age in seconds at which a handshake counts as stalled. A thousand agents may connect at once."""

URGENT_STARTS = 4
"""Further starts for urgent addresses, so that a health check waits for no other connection."""

UNFAIR = 4
"""An address with this many times as many handshakes as a new client loses one, even if none has stalled."""


def is_local(address: str) -> bool:
    """Return whether a key from `source` stands for localhost or a Unix socket."""
    return address in ("127.0.0.1", "::/64", "")


def source(address: object) -> str:
    """Return the key for per-address limits: the IPv4 address, or the IPv6 /64 (one host may own it all).

    A Unix socket gets "", which is never limited.
    """
    if not isinstance(address, tuple):
        return ""
    if ":" not in str(address[0]):
        return str(address[0])
    try:
        parsed = ipaddress.ip_address(str(address[0]).partition("%")[0])
    except ValueError:
        return str(address[0])
    if isinstance(parsed, ipaddress.IPv4Address):
        return str(parsed)
    if parsed.ipv4_mapped is not None:
        return str(parsed.ipv4_mapped)
    return str(ipaddress.IPv6Network((int(parsed) >> 64 << 64, 64)))


@dataclass(slots=True, eq=False)
class Connection:
    """An accepted socket. The transport's owner sets ``drop``, which closes it."""

    peer: str
    since: float
    drop: Callable[[], None] = field(default=lambda: None)
    finished: bool = False  # the handshake is done
    over: bool = False
    turn: asyncio.Event = field(default_factory=asyncio.Event)
    start: Callable[[], None] = field(default=lambda: None)  # called when ``turn`` is set


class _Peer:
    """One address's running and queued handshakes, oldest first."""

    __slots__ = ("shaking", "waiting")

    def __init__(self) -> None:
        self.shaking: dict[Connection, None] = {}
        self.waiting: dict[Connection, None] = {}


class Connections:
    """Admits connections within ``total`` and ``per_peer``, and schedules their handshakes.

    At most ``starts`` connections are between getting their turn and the call of `started`, and a few more
    from urgent addresses.
    """

    def __init__(
        self,
        total: int,
        per_peer: int,
        handshakes: int,
        handshakes_per_peer: int,
        clock: Callable[[], float] = time.monotonic,
        starts: float = math.inf,
    ) -> None:
        self.is_urgent: Callable[[str], bool] = is_local
        self._starts = starts
        self._starting: set[Connection] = set()
        self._total = total
        self._per_peer = per_peer
        self._handshakes = handshakes
        self._handshakes_per_peer = handshakes_per_peer
        self._clock = clock
        self._counts: Counter[str] = Counter()
        self._peers: dict[str, _Peer] = {}  # peers with unfinished handshakes
        self._ready = OrderedDict[str, _Peer]()  # waiting peers below their handshake limit
        self._urgent: dict[str, _Peer] = {}  # those of them that go first
        self._count = 0
        self.shaking = 0
        self.refused = 0
        self.evicted = 0

    def __len__(self) -> int:
        return self._count

    def opened(self, address: str) -> Connection | None:
        """Register a new connection. Returns None if it exceeds a limit and must be closed."""
        is_too_many = bool(address) and self._counts[address] >= self._per_peer
        if is_too_many or (self._count >= self._total and not self._evict(address)):
            self.refused += 1
            return None
        connection = Connection(address, self._clock())
        self._counts[address] += 1
        self._count += 1
        peer = self._peers.setdefault(address, _Peer())
        peer.waiting[connection] = None
        self._note(address, peer)
        if address in self._ready and self.shaking >= self._handshakes:
            self._evict(address)
        self._grant()
        return connection

    def _note(self, address: str, peer: _Peer) -> None:
        """Update the indexes of active addresses and of those that may start a handshake."""
        if peer.waiting and (not address or len(peer.shaking) < self._handshakes_per_peer):
            self._ready[address] = peer
            if self.is_urgent(address):
                self._urgent[address] = peer
        else:
            self._urgent.pop(address, None)
            self._ready.pop(address, None)
        if not peer.waiting and not peer.shaking:
            self._peers.pop(address, None)

    def _grant(self) -> None:
        """Give free handshake slots to urgent addresses, then to those that hold the fewest."""
        while self._ready and self.shaking < self._handshakes:
            if len(self._starting) >= self._starts + (URGENT_STARTS if self._urgent else 0):
                return
            address, fewest = "", None
            for name, peer in (self._urgent or self._ready).items():
                if fewest is None or len(peer.shaking) < len(fewest.shaking):
                    address, fewest = name, peer
                    if not peer.shaking:
                        break
            assert fewest is not None
            following = next(iter(fewest.waiting))
            del fewest.waiting[following]
            fewest.shaking[following] = None
            self.shaking += 1
            self._starting.add(following)
            following.turn.set()
            following.start()
            self._ready.move_to_end(address)
            self._note(address, fewest)

    def _evict(self, address: str) -> bool:
        """Try to make room for ``address`` by dropping a handshake of the peer that has the most.

        Drops the oldest if it has stalled; otherwise the newest, but only if that peer has many more.
        """
        mine = self._peers.get(address)
        most = max(self._peers.values(), key=lambda peer: len(peer.shaking), default=None)
        if most is None or not most.shaking:
            return False
        victim = next(iter(most.shaking))
        if victim.since > self._clock() - YOUNG_SECONDS:
            if len(most.shaking) < UNFAIR * (1 + (len(mine.shaking) if mine is not None else 0)):
                return False
            victim = next(reversed(most.shaking))
        self.evicted += 1
        self.closed(victim)
        victim.drop()
        return True

    def started(self, connection: Connection) -> None:
        """Let the next connection start, now that this one is reading its handshake."""
        self._starting.discard(connection)
        self._grant()

    def established(self, connection: Connection) -> None:
        """Release the handshake slot once the handshake has finished or failed."""
        if connection.finished:
            return
        connection.finished = True
        self._starting.discard(connection)
        peer = self._peers[connection.peer]
        if connection in peer.shaking:
            del peer.shaking[connection]
            self.shaking -= 1
        else:
            del peer.waiting[connection]
        self._note(connection.peer, peer)
        self._grant()

    def closed(self, connection: Connection) -> None:
        """Unregister a closed connection. Idempotent."""
        if connection.over:
            return
        connection.over = True
        self.established(connection)
        self._count -= 1
        self._counts[connection.peer] -= 1
        if not self._counts[connection.peer]:
            del self._counts[connection.peer]
