"""Decide when a new Pod may start, and update its holds until the late Nodes have caught up."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass, field
from typing import Final

from apis.addresses import to_bytes
from apis.controlplane.holds import AddressQuery, Claim, Decision, FreshAddresses, Hold, longest_wait
from controller.core.informers.batch_processor import Ask
from controller.core.pods.checkpoints import Checkpoints
from controller.core.pods.holds import HoldPlanner, Refused
from runtime.clustersize import period_factor
from runtime.loopclock import loop_time
from runtime.pace import paced
from runtime.workqueue import WorkQueue

RESYNC: Final = 3.0  # seconds until a hold follows a changed label or policy; grows with the cluster


@dataclass(eq=False, slots=True)
class OpenClaim:
    node: str
    claim: Claim
    respond: Callable[[Decision], None]
    deadline: float | None = None  # of the wait for other Nodes, once it has begun
    awaited: frozenset[str] = frozenset()
    watched: set[str] = field(default_factory=set)  # the Nodes whose acknowledgement changes the decision
    decision: Decision | None = None
    closed: bool = False


class Claims:
    """The claims of the agents that use this replica. Without ``enabled``, no Pod waits or is held."""

    def __init__(self, checkpoints: Checkpoints, planner: HoldPlanner, ask: Ask, enabled: bool) -> None:
        self._checkpoints, self._progress = checkpoints, checkpoints.progress
        self._planner = planner
        self._ask = ask
        self._enabled = enabled
        self._early: set[OpenClaim] = set()  # this replica has not reached their versions
        self._watchers = defaultdict[str, set[OpenClaim]](set)
        self._missed: dict[str, int] = {}  # by Node: the last version that it did not acknowledge in time
        # Starting Pods have their own queue, so that the holds of a long outage do not delay them.
        self.starting = WorkQueue(self._reconcile, name="pod-claims", workers=256)
        self.held = WorkQueue(self._reconcile, name="pod-holds", workers=8)
        checkpoints.listeners.append(self._batch_published)
        self._progress.acknowledged.listeners.append(self._acknowledged)

    def open(self, node: str, claim: Claim, respond: Callable[[Decision], None]) -> OpenClaim:
        entry = OpenClaim(node, claim, respond)
        self._queue(entry).add(entry)
        return entry

    def close(self, entry: OpenClaim) -> None:
        entry.closed = True
        self._early.discard(entry)
        self._watch(entry, ())
        self.starting.discard(entry)
        self.held.discard(entry)

    async def fresh(self, query: AddressQuery) -> FreshAddresses:
        """Return those of the addresses that no Node can have in a group."""
        return FreshAddresses(await self._ask(self._fresh(query)), query.number)

    def _fresh(self, query: AddressQuery) -> Generator[None, None, tuple[str, ...]]:
        stale, owners = self._checkpoints.stale, self._checkpoints.pods.addresses.owners
        if self._checkpoints.current.position.version < query.version or stale.unknown_nodes():
            return ()
        found = []
        for ip in query.ips:
            address = to_bytes(ip)
            if address not in owners and not any(stale.groups(address)):
                found.append(ip)
            yield
        return tuple(found)

    def held_claim(self, node: str, namespace: str, name: str) -> Claim | None:
        """Return a Pod's claim if the agent of ``node`` reports that it is held. Every replica knows this."""
        claims = self._progress.held.values.get(node, ())
        return next((each for each in claims if (each.namespace, each.name) == (namespace, name)), None)

    def holds_of(self, node: str, claim: Claim) -> Generator[None, None, tuple[Hold, ...]]:
        """Return the holds of a held claim. Run it with ``ask``.

        They are empty if the agent still enforces earlier holds, which this replica cannot compute.
        """
        try:
            return (yield from self._planner.holds(node, claim)) if self._enabled else ()
        except Refused:
            return ()

    def _queue(self, entry: OpenClaim) -> WorkQueue[OpenClaim]:
        return self.held if entry.claim.held or entry.decision else self.starting

    def _batch_published(self, _: object) -> None:
        version = self._checkpoints.current.position.version
        for entry in [each for each in self._early if each.claim.version <= version]:
            self._early.remove(entry)
            self._queue(entry).add(entry)

    def _acknowledged(self, node: str) -> None:
        if node in self._missed and not self._progress.is_late(node, self._missed[node]):
            del self._missed[node]
        for entry in self._watchers.get(node, ()):
            if not self._progress.is_late(node, entry.claim.version):
                self._queue(entry).add(entry)

    def _watch(self, entry: OpenClaim, nodes: Iterable[str]) -> None:
        for node in entry.watched:
            self._watchers[node].discard(entry)
            if not self._watchers[node]:
                del self._watchers[node]
        entry.watched = set() if entry.closed else set(nodes)
        for node in entry.watched:
            self._watchers[node].add(entry)

    async def _reconcile(self, entry: OpenClaim) -> None:
        claim = entry.claim
        if entry.closed:
            return
        if claim.version > self._checkpoints.current.position.version:
            self._early.add(entry)
            return
        try:
            if self._enabled and self._queue(entry) is self.starting and await self._waits(entry):
                return
            holds = await self._holds(entry) if self._enabled else ()
            decision = Decision(claim.container, claim.version, holds)
        except Refused as error:
            decision = Decision(claim.container, claim.version, refusal=str(error))
        if entry.closed:
            return
        if decision != entry.decision:
            entry.decision = decision
            entry.respond(decision)
        if not (decision.holds or decision.refusal):
            self.close(entry)
            return
        late = {hold.node for hold in decision.holds if self._progress.is_late(hold.node, claim.version)}
        self._watch(entry, late)
        # The second term limits all resyncs to about 200 a second.
        most_held = max((len(self._watchers[node]) for node in late), default=0)
        self.held.add_after(entry, max(RESYNC * period_factor(self._cluster_size), most_held / 200))

    async def _holds(self, entry: OpenClaim) -> tuple[Hold, ...]:
        # A Node that has the Pod's version keeps it, so only the late ones need another look.
        held = {hold.node for hold in entry.decision.holds} if entry.decision else set()
        among = held if held and held == entry.watched else None
        return await self._ask(self._planner.holds(entry.node, entry.claim, among))

    async def _waits(self, entry: OpenClaim) -> bool:
        """Return whether the Pod still waits for a Node whose agent is known and has been keeping up."""
        version = entry.claim.version
        if entry.deadline is None:
            exposure = await self._ask(self._planner.exposure(entry.node, entry.claim))
            entry.awaited = exposure.concerned() - {entry.node}
            entry.deadline = loop_time() + longest_wait(self._cluster_size)
        entry.awaited = self._progress.late(entry.awaited, version)
        # Checkpoints are sent in about the same order, so the last Node causes the fewest further checks.
        last = next((node for node in reversed(list(entry.awaited)) if self._is_awaited(node, version)), None)
        if last is not None and loop_time() < entry.deadline:
            self._watch(entry, [last])
            self.starting.add_after(entry, entry.deadline - loop_time())
            return True
        async for node in paced(entry.awaited):
            if self._is_awaited(node, version):
                self._missed[node] = version
        entry.awaited = frozenset()
        return False

    def _is_awaited(self, node: str, version: int) -> bool:
        progress = self._progress
        return (
            progress.is_late(node, version)
            and node in progress.acknowledged.values
            and node not in self._missed
        )

    @property
    def _cluster_size(self) -> int:
        return len(self._checkpoints.pods.addresses.cidrs)
