"""Establish SAs with every peer before Pods need them, and diagnose failures.

By default, strongSwan negotiates on the first packet, which is lost, and only logs failures.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field

from agent.features.encryption.ipsec.charon import Charon, Tunnel
from agent.features.encryption.ipsec.ports import port_names
from agent.features.encryption.status import NEGOTIATING, Problem
from runtime.backoff import Backoff
from runtime.pace import paced
from runtime.workqueue import WorkQueue

AT_ONCE = 8  # concurrent initiations
COURTESY = 1.0  # seconds that the Node with the greater name waits, so that only one initiates
SILENCE = 5.0  # seconds after which an exchange that is still going on counts as unanswered

NO_DAEMON = Problem(
    "IKEDaemonDown", "strongSwan's charon does not answer on this Node: look at the container antrea-ipsec"
)
UNCONFIGURED = Problem(
    "NotConfigured", "ovs-monitor-ipsec has not passed the tunnel on: look at the container antrea-ipsec"
)
NO_ANSWER = Problem(
    "NoAnswer", "it does not answer IKE: it needs IPsec running, and UDP ports 500 and 4500 open"
)
OTHER_KEY = Problem(
    "AuthenticationFailed",
    "it has another pre-shared key, or uses certificates: restart all agents with one Secret antrea-ipsec",
)
UNTRUSTED = Problem(
    "AuthenticationFailed",
    "a certificate is refused: both Nodes need authenticationMode cert, the same CA and right clocks",
)
OUT_OF_TIME = Problem(
    "ClockSkew", "its certificate is not valid by this Node's clock: check the clocks of both"
)
NO_TUNNEL = Problem(
    "Refused", "it refuses the tunnel: it needs a running agent, the same tunnelType, and ESP in its kernel"
)
NO_ESP = Problem("KernelRefused", "this Node's kernel takes no keys: it needs the modules esp4, esp6 and gcm")


def diagnose(said: Sequence[str], certificates: bool) -> Problem:
    """Classify a failed IKE negotiation from charon's log lines."""
    text = "\n".join(said)
    for words, problem in (
        (("certificate invalid (valid from",), OUT_OF_TIME),
        (("AUTH_FAILED", "AUTHENTICATION_FAILED"), UNTRUSTED if certificates else OTHER_KEY),
        (("NO_PROPOSAL_CHOSEN", "TS_UNACCEPTABLE"), NO_TUNNEL),
        (("unable to install",), NO_ESP),
        (("not established after",), NO_ANSWER),
    ):
        if any(word in text for word in words):
            return problem
    return Problem("Failed", f"strongSwan says: {', '.join(said[-2:])[:200]}")


async def close_deleted_tunnels(charon: Charon) -> None:
    """Terminate the SAs of deleted ports until charon has no tunnels or has stopped. Raises OSError.

    charon accepts new SAs until ovs-monitor-ipsec tells it that a port is gone, and it keeps them afterwards.
    """
    backoff = Backoff(maximum=5.0)
    with suppress(ConnectionRefusedError, FileNotFoundError):
        while tunnels := await asyncio.to_thread(charon.tunnels):
            for tunnel in tunnels.values():
                for association in tunnel.outdated:
                    await asyncio.to_thread(charon.terminate, association)
            await backoff.wait()


@dataclass(slots=True)
class _Attempts:
    """Retry state for one peer without SAs. Reset when its configuration changes."""

    configured: set[str]
    since: float
    due: float
    children: Sequence[str] = ()  # being initiated
    problem: Problem = NEGOTIATING
    backoff: Backoff = field(default_factory=lambda: Backoff(initial=0.5, maximum=15.0))


class Negotiation:
    """Establishes IPsec security associations (SAs) with the peer Nodes.

    ``look`` polls the SAs. ``run`` initiates missing ones and calls ``done`` after each attempt.
    """

    def __init__(self, charon: Charon, own: str, certificates: bool, done: Callable[[], None]) -> None:
        self._charon = charon
        self._own = own
        self._certificates = certificates
        self._done = done
        self._attempts: dict[str, _Attempts] = {}
        self._threads = ThreadPoolExecutor(AT_ONCE, "ipsec")
        # The next poll reports an unreachable daemon.
        self._queue = WorkQueue(
            self._initiate,
            name="ipsec-negotiation",
            expected=(OSError,),
            complain=lambda *_: None,
            workers=AT_ONCE,
        )

    async def run(self) -> None:
        """Initiate the queued SAs until cancelled."""
        await self._queue.run()

    async def look(self, peers: Collection[str]) -> dict[str, Problem | None]:
        """Poll charon, queue missing SAs and terminate outdated ones. Return each peer's problem, or None if
        it is established. Raises OSError if charon is unreachable.
        """
        ports = await asyncio.to_thread(port_names, peers)
        tunnels = await asyncio.to_thread(self._charon.tunnels)
        found, ending = {}, []
        async for peer, port in paced(ports.items()):
            tunnel = tunnels.pop(port, None) or Tunnel()
            found[peer] = self._judge(peer, tunnel)
            # With a new certificate, old SAs serve until they are replaced. With a new pre-shared key, charon
            # would reuse the old IKE_SA and never try the key.
            if found[peer] is None or (tunnel.configured and not self._certificates):
                ending += tunnel.outdated
        self._attempts = {peer: each for peer, each in self._attempts.items() if found.get(peer)}
        for association in (*ending, *(each for gone in tunnels.values() for each in gone.outdated)):
            await asyncio.to_thread(self._charon.terminate, association)
        return found

    def _judge(self, peer: str, tunnel: Tunnel) -> Problem | None:
        if tunnel.configured and not tunnel.missing:
            return None
        now = time.monotonic()
        attempts = self._attempts.get(peer)
        if attempts is None or attempts.configured != tunnel.configured:
            due = now + COURTESY * (peer < self._own)
            attempts = self._attempts[peer] = _Attempts(tunnel.configured, now, due)
        long = now - attempts.since > SILENCE
        if not tunnel.configured:
            return UNCONFIGURED if long else NEGOTIATING
        if tunnel.current and not any(each.established for each in tunnel.current):  # charon is trying
            return NO_ANSWER if long and attempts.problem == NEGOTIATING else attempts.problem
        if now >= attempts.due and not attempts.children and (self._certificates or not tunnel.outdated):
            attempts.children = tunnel.missing
            self._queue.add(peer)
        return attempts.problem

    async def _initiate(self, peer: str) -> None:
        if (attempts := self._attempts.get(peer)) is None:
            return
        loop = asyncio.get_running_loop()
        try:
            for child in attempts.children:
                if said := await loop.run_in_executor(self._threads, self._charon.initiate, child):
                    attempts.problem = diagnose(said, self._certificates)
                    break
        finally:
            attempts.children, attempts.due = (), time.monotonic() + attempts.backoff.next()
            self._done()
