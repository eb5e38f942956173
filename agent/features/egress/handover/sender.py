"""The old owner's side of a handover: serve an IP's connections, and keep the IP until it is taken."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from agent.features.egress.handover import bindings, protocol
from agent.features.egress.handover.guard import ResetGuard
from agent.features.egress.handover.protocol import Binding, HandoverError, Request, Response, Step
from agent.net.model import IPAddress
from runtime import log
from runtime.pace import paced
from runtime.timeouts import wait_for

logger = log.get(__name__)

OFFER_INTERVAL = 1.0  # seconds
ANNOUNCEMENT_DELAY = 0.2  # seconds for neighbors to process the new owner's announcement
BGP_DELAY = 1.0  # seconds for routers to process an advertisement or a withdrawal


@dataclass(eq=False)
class Departure:
    """An IP that moves from this Node to ``peer``."""

    ip: IPAddress
    peer: str
    held: bool = True  # whether the IP stays assigned
    advertised: bool = True  # by BGP
    cancelled: bool = False
    offered: asyncio.Event = field(default_factory=asyncio.Event)
    released: asyncio.Event = field(default_factory=asyncio.Event)
    finished: asyncio.Event = field(default_factory=asyncio.Event)
    queued: list[Binding] = field(default_factory=list)
    in_flight: list[Binding] = field(default_factory=list)
    delivered: dict[Hashable, Binding] = field(default_factory=dict)
    rejected: int = 0
    requested: bool = False  # the peer has started to fetch the connections

    def needs(self, binding: Binding) -> bool:
        """Return whether the peer lacks the connection's current state."""
        if (sent := self.delivered.get(binding.key)) is None:
            return bindings.is_open(binding)
        return _progress(sent) != _progress(binding)


def _progress(binding: Binding) -> tuple[int, int, int]:
    return binding.egress_port, binding.tcp_state, binding.status & bindings.SEEN_REPLY


@dataclass
class Sender:
    """Runs departures. ``changed`` makes the Egress controller apply their state.

    An IP that the peer fails to take stays on this Node while ``may_keep`` is true for it.
    """

    transport: protocol.Transport
    guard: ResetGuard
    changed: Callable[[], None]
    report_loss: protocol.ReportLoss
    bgp: bool
    responds: Callable[[str], Awaitable[bool]] = protocol.always_responds
    may_keep: Callable[[IPAddress], bool] = lambda ip: False
    report_delay: Callable[[IPAddress, str], None] = lambda ip, message: None

    async def run(self, peer: str, moves: Sequence[Departure]) -> None:
        """Offer the IPs until the peer takes them. In any case, release them and report losses."""
        try:
            reason = await self._attempt(peer, moves)
            for move in self._keep_untaken(moves):
                self.report_delay(move.ip, f"Node {peer} has not taken {move.ip}, so it stays where it is")
            while kept := self._keep_untaken(moves):
                for move in kept:
                    move.requested = False
                reason = await self._attempt(peer, kept)
        finally:
            self._release(moves)
        await self._report([move for move in moves if not move.cancelled], reason)

    def _keep_untaken(self, moves: Sequence[Departure]) -> list[Departure]:
        """Return the unfinished moves whose IPs stay for another attempt, and release the others."""
        held = [move for move in moves if move.held]
        if ended := [move for move in held if move.finished.is_set() or not self.may_keep(move.ip)]:
            self._release(ended)
        return [move for move in held if move.held]

    async def _attempt(self, peer: str, moves: Sequence[Departure]) -> str:
        """Try to hand the IPs over, and return the reason for any connections that were left behind."""
        try:
            async with asyncio.timeout(protocol.MOVE_TIMEOUT):
                while not await self.responds(peer):
                    if all(move.finished.is_set() for move in moves):
                        return f"the agent on {peer} does not respond"
                    await asyncio.sleep(protocol.RETRY_INTERVAL)
                await self._offer(peer, moves)
                async with self.guard.protect([move.ip for move in moves]):
                    for move in moves:
                        move.offered.set()
                    for move in moves:
                        await self._wait_until_finished(move, moves)
        except TimeoutError:
            return f"the handover did not finish within {protocol.MOVE_TIMEOUT:g} s"
        except HandoverError as error:  # an agent without the handover takes the IPs at once
            self._release(moves)
            return str(error)
        return "that Node could not import them"

    async def _offer(self, peer: str, moves: Sequence[Departure]) -> None:
        response = await protocol.call(self.transport, peer, Step.OFFER, [move.ip for move in moves])
        # After a network partition, both Nodes have the IP.
        self._release([move for move in moves if move.ip.packed in response.ips and not move.requested])

    async def _wait_until_finished(self, move: Departure, moves: Sequence[Departure]) -> None:
        """Repeat the offer meanwhile: a peer that never saw this Node as the owner takes the IP at once."""
        while not move.finished.is_set():
            try:
                await wait_for(move.finished.wait(), OFFER_INTERVAL)
            except TimeoutError:
                if unclaimed := [each for each in moves if each.held and not each.requested]:
                    with suppress(HandoverError):
                        await self._offer(move.peer, unclaimed)

    async def respond(self, request: Request, moves: Sequence[Departure]) -> Response:
        """Perform a step that the new owner of these IPs has requested. Raises OSError."""
        for move in moves:
            await move.offered.wait()
            move.delivered.update((binding.key, binding) for binding in move.in_flight)
            move.in_flight, move.rejected = [], request.rejected.get(move.ip.packed, 0)
            if request.step is Step.START:  # the peer may have restarted
                move.delivered, move.requested = {}, True
            elif request.step is Step.FINISH:
                move.finished.set()
        if request.step is Step.RELEASE:
            await self._release_gracefully(moves)
        if request.step in (Step.START, Step.UPDATE, Step.RELEASE):
            await _queue_changes(moves)
        page: list[Binding] = []
        for move in moves:
            room = protocol.PAGE_SIZE - len(page)
            move.in_flight, move.queued = move.queued[:room], move.queued[room:]
            page += move.in_flight
        async for batch in bindings.batches(page):
            bindings.make_liberal(batch)
        remaining = {move.ip.packed: len(move.queued) for move in moves}
        return Response(request.nonce, list(remaining), page, remaining)

    async def _release_gracefully(self, moves: Sequence[Departure]) -> None:
        """Keep forwarding until the network sends the IPs' traffic to the new owner."""
        await asyncio.sleep(BGP_DELAY if self.bgp else ANNOUNCEMENT_DELAY)
        if self.bgp:
            for move in moves:
                move.advertised = False
            self.changed()
            await asyncio.sleep(BGP_DELAY)
        self._release(moves)
        for move in moves:
            await move.released.wait()

    def _release(self, moves: Sequence[Departure]) -> None:
        for move in moves:
            move.held = False
            move.offered.set()
        self.changed()

    async def _report(self, moves: Sequence[Departure], reason: str) -> None:
        await _queue_changes([move for move in moves if not move.finished.is_set()])
        for move in moves:
            missing = sum([binding.key not in move.delivered async for binding in paced(move.queued)])
            lost, total = missing + move.rejected, missing + len(move.delivered)
            if lost:
                summary = f"{lost} of {total} connections were not handed over to Node {move.peer}"
                self.report_loss(move.ip, f"{summary}: {reason}")
            else:
                logger.info("Handed over %d connections of %s to Node %s", total, move.ip, move.peer)


async def _queue_changes(moves: Sequence[Departure]) -> None:
    by_ip = {move.ip.packed: move for move in moves}
    changes: dict[bytes, list[Binding]] = {ip: [] for ip in by_ip}
    async for binding in bindings.export(by_ip):
        if by_ip[binding.egress_ip].needs(binding):
            changes[binding.egress_ip].append(binding)
    for ip, changed in changes.items():
        by_ip[ip].queued = changed
