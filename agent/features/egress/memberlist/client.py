"""The gossip client, which reports the live Nodes to the external IP controllers."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping
from pathlib import Path

import msgspec

from agent.features.egress.memberlist.known import KnownMembers
from agent.features.egress.memberlist.losses import Losses
from agent.features.egress.memberlist.messages import Endpoint, Malformed
from agent.features.egress.memberlist.sealing import Keyring
from agent.features.egress.memberlist.session import Session
from agent.features.egress.memberlist.streams import RequestHandler
from agent.features.egress.memberlist.timing import DEAD, Periods
from agent.net.model import IPAddress
from agent.net.wellknown import GOSSIP_PORT
from runtime import health, log
from runtime.timeouts import wait_for

logger = log.get(__name__)

_REMIND = 60.0  # minimum seconds between log messages about a missing key
_NO_KEY = health.Finding(
    "memberlist",
    "The agent has no valid gossip key, so it knows of no live Node and takes no Egress IP.",
    "If the agent logs that the key is invalid, delete the Secret antrea-memberlist-keys: antrea-controller "
    "creates it again. Otherwise, read the log of antrea-controller.",
    health.Severity.WARNING,
)


class Member(msgspec.Struct, frozen=True):
    """A Kubernetes Node and its liveness, for display."""

    name: str
    ip: IPAddress
    alive: bool


class Memberlist:
    """This Node's gossip membership. ``address`` is its transport IP. Start ``run`` under a supervisor."""

    def __init__(
        self,
        name: str,
        address: IPAddress,
        port: int = GOSSIP_PORT,
        verify_incoming: bool = True,
        verify_outgoing: bool = True,
        memory: Path | None = None,
        failure_timeout: float = DEAD,
    ) -> None:
        """Create the gossip client. ``memory`` is the file that persists the live members.

        Another Node is declared dead after ``failure_timeout`` seconds of silence.
        """
        self.alive: frozenset[str] = frozenset()
        """The live Nodes, including this one. Empty without a key, and while joining."""
        self._name = name
        self._address = address
        self._port = port
        self._periods = Periods.for_timeout(failure_timeout)
        self._seal = Keyring(verify_incoming, verify_outgoing)
        self._losses = Losses()
        self._known = KnownMembers(memory)
        self._peers: dict[str, IPAddress] | None = None
        self._endpoints: dict[str, Endpoint] = {}  # by peer name
        self._session: Session | None = None
        self._handler: RequestHandler | None = None
        self._incarnation = 0
        self._urgent = True
        self._callbacks: list[Callable[[], None]] = []
        self._keyed, self._unkeyed = asyncio.Event(), asyncio.Event()

    def on_change(self, callback: Callable[[], None]) -> None:
        """Register a callback for changes of ``alive``."""
        self._callbacks.append(callback)

    def members(self) -> list[Member]:
        """This node and its peers, by name."""
        nodes = {**(self._peers or {}), self._name: self._address}
        return [Member(name, ip, name in self.alive) for name, ip in sorted(nodes.items())]

    def set_peers(self, peers: Mapping[str, IPAddress]) -> None:
        """Set the cluster's other Linux Nodes."""
        if peers == self._peers:
            return
        before, self._peers = self._peers or {}, dict(peers)
        self._endpoints = {  # reuse entries: formatting IPs is slow
            name: self._endpoints[name] if before.get(name) is ip else (str(ip), self._port)
            for name, ip in peers.items()
        }
        if self._session is not None:
            self._session.set_peers(self._endpoints)

    def set_urgent(self, urgent: bool) -> None:
        """Enable or disable fast failure detection. Without it, detection takes seconds."""
        self._urgent = urgent
        if self._session is not None:
            self._session.set_urgent(urgent)

    def set_key(self, key: bytes | None) -> None:
        """Set the encryption key (16, 24 or 32 bytes). None stops gossip and empties ``alive``."""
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

    def serve(self, handler: RequestHandler) -> None:
        """Set the handler for other agents' requests, before ``run``. It receives the sending Node's name."""

        async def identify(host: str, payload: bytes) -> bytes:
            for name, (address, _) in self._endpoints.items():
                if address == host:
                    return await handler(name, payload)
            raise Malformed("a request from an address that belongs to no Node")

        self._handler = identify

    async def request(self, node: str, payload: bytes) -> bytes | None:
        """Send an encrypted request to a Node's agent. Return its response, or None if there is none."""
        if self._session is None or node not in self._endpoints:
            return None
        return await self._session.request(self._endpoints[node], payload)

    async def responds(self, node: str) -> bool:
        """Return whether a Node's agent responds now. ``alive`` also has Nodes whose agent hangs."""
        if self._session is None or node not in self._endpoints:
            return False
        return await self._session.responds(self._endpoints[node], node)

    async def run(self) -> None:
        """Gossip whenever there is a key, until cancelled. Raises OSError if the port cannot be bound."""
        while True:
            outage = health.Outage(_REMIND)
            outage.update(_NO_KEY)
            with health.reporting(outage.findings):
                while not self._keyed.is_set():
                    try:
                        await wait_for(self._keyed.wait(), _REMIND)
                    except TimeoutError:
                        logger.warning("%s %s", _NO_KEY.cause, _NO_KEY.remedy)
            await self._take_part()

    async def _take_part(self) -> None:
        """Run one gossip session until the key is removed."""
        self._incarnation = max(self._incarnation + 1, int(time.time()))
        session = self._session = Session(
            self._name,
            (str(self._address), self._port),
            self._incarnation,
            self._seal,
            self._losses,
            self._changed,
            self._known.load(),
            self._periods,
        )
        session.set_urgent(self._urgent)
        if self._handler is not None:
            session.serve(self._handler)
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
        """Notify the other members that this Node is leaving. Takes at most half a second."""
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
