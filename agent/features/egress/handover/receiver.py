"""The new owner's side of a handover: fetch an IP's connections from its old owner, then take the IP."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from agent.core.nodes.objects import NodeFacts
from agent.features.egress.handover import bindings, protocol
from agent.features.egress.handover.guard import ResetGuard
from agent.features.egress.handover.protocol import Binding, HandoverError, Response, Step
from agent.features.egress.handover.scope import Scope
from agent.net.model import IPAddress, NodeConfig
from runtime import log

logger = log.get(__name__)


def install(node: NodeConfig, accepted: Sequence[Binding], scope: Scope) -> set[Binding]:
    """Create the connections' conntrack entries, and return those for which that failed. Raises OSError."""
    failed = bindings.create(accepted)
    if not node.userspace_datapath:  # which has a flow instead: ``EgressMarkFlows.ip``
        bindings.create_in_ovs_zone(
            binding
            for binding in accepted
            if binding not in failed and scope.node_of_pod(binding.source) != node.name
        )
    return failed


@dataclass(eq=False)
class Arrival:
    """An IP that moves from ``peer`` to this Node."""

    ip: IPAddress
    peer: str
    deferred: bool  # whether the IP must not be assigned yet
    peer_was_alive: bool = True  # false for a drained Node, which has left gossip
    cancelled: bool = False
    flushed: bool = False  # stale entries are gone, and another flush would delete imported ones
    assigned: asyncio.Event = field(default_factory=asyncio.Event)
    received: int = 0
    remaining: int | None = None  # connections that have yet to be imported, if known


async def _never() -> bool:
    return False


@dataclass
class Receiver:
    """Runs the arrivals from one peer. ``changed`` makes the Egress controller apply their state.

    ``wait_for_peer`` returns whether the IPs still wait for a copy, and the peer's agent can serve one.
    """

    node: NodeConfig
    peer: str
    moves: Sequence[Arrival]
    transport: protocol.Transport
    guard: ResetGuard
    changed: Callable[[], None]
    report_loss: protocol.ReportLoss
    _rejected: Counter[bytes] = field(default_factory=Counter)
    wait_for_peer: Callable[[], Awaitable[bool]] = _never
    responds: Callable[[str], Awaitable[bool]] = protocol.always_responds

    async def run(self, nodes: Sequence[NodeFacts]) -> None:
        """Import the connections. The IPs are assigned afterwards, even if that fails."""
        try:
            await self.wait_for_peer()
            reason = await self._attempt(nodes)
            for _ in range(1, protocol.COPY_ATTEMPTS):  # either agent may have hung
                if not reason or not await self.wait_for_peer():
                    break
                reason = await self._attempt(nodes)
        finally:
            self._assign(self.moves)
        if reason:
            await self._report(reason)

    async def _attempt(self, nodes: Sequence[NodeFacts]) -> str:
        """Run the handover from its start. Return why it has failed, or an empty string."""
        try:
            async with asyncio.timeout(protocol.COPY_TIMEOUT) as timeout:
                first = await self._call(Step.START)
                self._assign([move for move in self.moves if move.ip.packed not in first.ips])
                self.moves = [move for move in self.moves if move.ip.packed in first.ips]
                if self.moves:
                    async with self.guard.protect([move.ip for move in self.moves]):
                        await self._transfer(first, await asyncio.to_thread(Scope, nodes), timeout)
        except TimeoutError:
            return f"the handover did not finish within {protocol.COPY_TIMEOUT:g} s"
        except (HandoverError, OSError) as error:
            return str(error)
        return ""

    async def _transfer(self, first: Response, scope: Scope, timeout: asyncio.Timeout) -> None:
        await bindings.flush([move.ip.packed for move in self._active if move.deferred])
        self._rejected.clear()
        for move in self.moves:
            move.flushed, move.received = True, 0
        await self._import_pages(first, scope)
        await self._import_pages(await self._call(Step.UPDATE), scope)
        timeout.reschedule(asyncio.get_running_loop().time() + protocol.COPY_TIMEOUT)
        self._assign(self.moves)
        for move in self.moves:
            await move.assigned.wait()
        # Connections can start on the old owner until it has released the IPs.
        for step in (Step.UPDATE, Step.RELEASE):
            await self._import_pages(await self._call(step), scope)
        with suppress(HandoverError):  # a drained Node's agent may exit before it responds
            await self._call(Step.FINISH)

    @property
    def _active(self) -> list[Arrival]:
        return [move for move in self.moves if not move.cancelled]

    async def _call(self, step: Step) -> Response:
        ips = [move.ip for move in self._active]
        return await protocol.call(self.transport, self.peer, step, ips, self._rejected)

    async def _import_pages(self, page: Response, scope: Scope) -> None:
        while True:
            pending = Counter(page.remaining) + Counter(binding.egress_ip for binding in page.bindings)
            for move in self.moves:
                move.remaining = pending[move.ip.packed]
            async for batch in bindings.batches(page.bindings):
                self._rejected += self._import(batch, scope)
            if not any(move.remaining for move in self._active):
                return
            page = await self._call(Step.NEXT_PAGE)

    def _import(self, page: Sequence[Binding], scope: Scope) -> Counter[bytes]:
        """Create the acceptable entries, and count the others by IP."""
        moves = {move.ip.packed: move for move in self._active}
        accepted, rejected = [], []
        for binding in page:
            if (move := moves.get(binding.egress_ip)) is None:
                continue
            move.received, move.remaining = move.received + 1, (move.remaining or 1) - 1
            if move.received <= protocol.MAX_CONNECTIONS and scope.allows(binding):
                accepted.append(binding)
            else:
                rejected.append(binding)
        failed = install(self.node, accepted, scope)
        return Counter(binding.egress_ip for binding in (*rejected, *failed) if bindings.is_open(binding))

    def _assign(self, moves: Sequence[Arrival]) -> None:
        for move in moves:
            move.deferred = False
        self.changed()

    async def _report(self, reason: str) -> None:
        copied = []
        for move in self._active:
            if move.remaining is None:
                self.report_loss(move.ip, f"No connections were received from Node {self.peer}: {reason}")
            elif lost := move.remaining + self._rejected[move.ip.packed]:
                summary = f"{lost} of {move.received + move.remaining} connections were not received"
                self.report_loss(move.ip, f"{summary} from Node {self.peer}: {reason}")
            else:
                copied.append(move.ip)
        hangs = bool(copied) and not await self.responds(self.peer)  # otherwise it reports any loss itself
        for ip in copied:
            if hangs:
                summary = f"The latest connections were not received from Node {self.peer}"
                self.report_loss(ip, f"{summary}, which may still have {ip}: restart its agent")
            else:
                logger.warning("Failed to finish the handover of %s after the copy: %s", ip, reason)
