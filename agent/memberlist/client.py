"""Which nodes are alive, for those who give them something to do."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping
from pathlib import Path

import msgspec

from agent.memberlist.known import KnownMembers
from agent.memberlist.losses import Losses
from agent.memberlist.messages import Endpoint
from agent.memberlist.sealing import Seal
from agent.memberlist.session import Session
from agent.model import IPAddress
from runtime import log
from runtime.timeouts import wait_for

logger = log.get(__name__)

PORT = 10351  # clusterPort
_REMIND = 60.0  # seconds between two lines about a missing key


class Member(msgspec.Struct, frozen=True):
    """A node that the Kubernetes API knows, for people to look at."""

    name: str
    ip: IPAddress
    alive: bool


class Memberlist:
    """``address``: the node's, for traffic between nodes. ``run`` belongs to a supervisor."""

    def __init__(
        self,
        name: str,
        address: IPAddress,
        port: int = PORT,
        verify_incoming: bool = True,
        verify_outgoing: bool = True,
        memory: Path | None = None,
    ) -> None:
        """``memory``: the file that remembers who was alive."""
        self.alive: frozenset[str] = frozenset()
        """Names of nodes, with this one. Nobody without a key, and for a moment after the start."""
        self._name = name
        self._address = address
        self._port = port
        self._seal = Seal(verify_incoming, verify_outgoing)
        self._losses = Losses()
        self._known = KnownMembers(memory)
        self._peers: dict[str, IPAddress] | None = None
        self._endpoints: dict[str, Endpoint] = {}  # theirs
        self._session: Session | None = None
        self._incarnation = 0
        self._urgent = True
        self._callbacks: list[Callable[[], None]] = []
        self._keyed, self._unkeyed = asyncio.Event(), asyncio.Event()

    def on_change(self, callback: Callable[[], None]) -> None:
        """Call it when ``alive`` has changed."""
        self._callbacks.append(callback)

    def members(self) -> list[Member]:
        """This node and its peers, by name."""
        nodes = {**(self._peers or {}), self._name: self._address}
        return [Member(name, ip, name in self.alive) for name, ip in sorted(nodes.items())]

    def set_peers(self, peers: Mapping[str, IPAddress]) -> None:
        """The Linux nodes that the Kubernetes API knows, without this one."""
        if peers == self._peers:
            return
        before, self._peers = self._peers or {}, dict(peers)
        self._endpoints = {  # to write out all addresses anew would take most of the time
            name: self._endpoints[name] if before.get(name) is ip else (str(ip), self._port)
            for name, ip in peers.items()
        }
        if self._session is not None:
            self._session.set_peers(self._endpoints)

    def set_urgent(self, urgent: bool) -> None:
        """Whether anything depends on who is alive. If not, a death takes seconds to be noticed."""
        self._urgent = urgent
        if self._session is not None:
            self._session.set_urgent(urgent)

    def set_key(self, key: bytes | None) -> None:
        """What the gossip is encrypted with: 16, 24 or 32 octets. Without one nobody is known to be alive."""
        if key is not None and len(key) not in (16, 24, 32):
            logger.error(
                "The key for the gossip between nodes has %d octets and is ignored: it needs 16, 24 or 32. "
                "See the Secret antrea-memberlist-keys",
                len(key),
            )
            return
        if key is not None:  # without one the session ends first
            self._seal.set_key(key, time.monotonic())
        there, gone = (self._unkeyed, self._keyed) if key is None else (self._keyed, self._unkeyed)
        there.set()
        gone.clear()

    async def run(self) -> None:
        """Never returns. Raises OSError where the port cannot be had."""
        while True:
            while not self._keyed.is_set():
                try:
                    await wait_for(self._keyed.wait(), _REMIND)
                except TimeoutError:
                    logger.warning(
                        "There is no key for the gossip between nodes, so none is known to be alive and this "
                        "one takes no Egress IP. antrea-controller puts a key into the Secret "
                        "antrea-memberlist-keys"
                    )
            await self._take_part()

    async def _take_part(self) -> None:
        """Until there is no key any more."""
        self._incarnation = max(self._incarnation + 1, int(time.time()))
        session = self._session = Session(
            self._name,
            (str(self._address), self._port),
            self._incarnation,
            self._seal,
            self._losses,
            self._changed,
            self._known.load(),
        )
        session.set_urgent(self._urgent)
        if self._peers is not None:
            session.set_peers(self._endpoints)
        running, unkeyed = asyncio.create_task(session.run()), asyncio.create_task(self._unkeyed.wait())
        try:
            await asyncio.wait((running, unkeyed), return_when=asyncio.FIRST_COMPLETED)
            if running.done():
                running.result()
        finally:
            self._session = None
            running.cancel()
            unkeyed.cancel()
            await asyncio.gather(running, unkeyed, return_exceptions=True)
            if self._unkeyed.is_set():
                self._seal.set_key(None, time.monotonic())
            self._changed(frozenset())

    async def leave(self) -> None:
        """Say goodbye, so that the others need not find out. Takes at most half a second."""
        if self._session is not None:
            await self._session.leave()

    def _changed(self, alive: frozenset[str]) -> None:
        if alive == self.alive:
            return
        for names, what in (
            (alive - self.alive, "are alive"),
            (self.alive - alive, "are not alive any more"),
        ):
            if names:
                logger.info("Nodes that %s: %s", what, ", ".join(sorted(names)[:20]))
        self.alive = alive
        self._known.save(alive)
        for callback in self._callbacks:
            callback()
