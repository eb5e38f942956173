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
from runtime.workqueue import ReconcileLoop, WorkQueue

RESYNC: Final = 3.0  # seconds until a hold follows a changed label or policy; grows with the cluster


@dataclass(eq=False, slots=True)
class OpenClaim:
    node: str
    claim: Claim
    respond: Callable[[Decision], None]
    awaited: frozenset[str] = frozenset()
    watched: set[str] = field(default_factory=set)  # the Nodes whose acknowledgement changes the decision
    decision: Decision | None = None
    closed: bool = False

    @property
    def is_starting(self) -> bool:
        return not (self.claim.held or self.decision)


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
        self._due: dict[OpenClaim, None] = {}  # of starting Pods, in the order of arrival
        self._deadlines: dict[OpenClaim, float] = {}  # of their waits for other Nodes
        # One pass decides all starting Pods, so a slow batch does not limit their rate. Holds have their own
        # queue, so that a long outage does not delay those Pods.
        self.starting = ReconcileLoop("pod-claims", lambda: ask(self._decide_starting()), at_start=False)
        self.held = WorkQueue[OpenClaim](lambda entry: ask(self._decide(entry)), name="pod-holds", workers=8)
        checkpoints.listeners.append(self._batch_published)
        self._progress.acknowledged.listeners.append(self._acknowledged)

    def open(self, node: str, claim: Claim, respond: Callable[[Decision], None]) -> OpenClaim:
        entry = OpenClaim(node, claim, respond)
        self._schedule(entry)
        return entry

    def close(self, entry: OpenClaim) -> None:
        entry.closed = True
        self._early.discard(entry)
        self._watch(entry, ())
        self._deadlines.pop(entry, None)
        self.held.discard(entry)

    async def fresh(self, query: AddressQuery) -> FreshAddresses:
        """Return those of the addresses that no Node can have in a group."""
        return FreshAddresses(await self._ask(self._fresh(query)), query.number)

    def _fresh(self, query: AddressQuery) -> Generator[None, None, tuple[str, ...]]:
        stale, owners = self._checkpoints.stale, self._checkpoints.pods.addresses.owners
        if self._checkpoints.current.position.version < query.version or stale.has_unknown_nodes():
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

    def _schedule(self, entry: OpenClaim) -> None:
        if entry.is_starting:
            self._due[entry] = None
            self.starting.trigger_now()
        else:
            self.held.add(entry)

    def _batch_published(self, _: object) -> None:
        version = self._checkpoints.current.position.version
        for entry in [each for each in self._early if each.claim.version <= version]:
            self._early.remove(entry)
            self._schedule(entry)

    def _acknowledged(self, node: str) -> None:
        if node in self._missed and not self._progress.is_late(node, self._missed[node]):
            del self._missed[node]
        for entry in self._watchers.get(node, ()):
            if not self._progress.is_late(node, entry.claim.version):
                self._schedule(entry)

    def _watch(self, entry: OpenClaim, nodes: Iterable[str]) -> None:
        for node in entry.watched:
            self._watchers[node].discard(entry)
            if not self._watchers[node]:
                del self._watchers[node]
        entry.watched = set() if entry.closed else set(nodes)
        for node in entry.watched:
            self._watchers[node].add(entry)

    def _decide_starting(self) -> Generator[None, None, float | None]:
        """Decide the claims that are due, and return the seconds until the next deadline."""
        now = loop_time()
        self._due |= {entry: None for entry, deadline in self._deadlines.items() if deadline <= now}
        for entry in list(self._due):
            del self._due[entry]
            yield from self._decide(entry)
            yield
        return min(self._deadlines.values()) - loop_time() if self._deadlines else None

    def _decide(self, entry: OpenClaim) -> Generator[None, None, None]:
        claim = entry.claim
        if entry.closed:
            return
        if claim.version > self._checkpoints.current.position.version:
            self._early.add(entry)
            return
        try:
            if self._enabled and entry.is_starting and (yield from self._waits(entry)):
                return
            holds = (yield from self._holds(entry)) if self._enabled else ()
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

    def _holds(self, entry: OpenClaim) -> Generator[None, None, tuple[Hold, ...]]:
        # A Node that has the Pod's version keeps it, so only the late ones need another look.
        held = {hold.node for hold in entry.decision.holds} if entry.decision else set()
        among = held if held and held == entry.watched else None
        return self._planner.holds(entry.node, entry.claim, among)

    def _waits(self, entry: OpenClaim) -> Generator[None, None, bool]:
        """Return whether the Pod still waits for a Node whose agent is known and has been keeping up."""
        version = entry.claim.version
        if (deadline := self._deadlines.pop(entry, None)) is None:
            exposure = yield from self._planner.exposure(entry.node, entry.claim)
            entry.awaited = exposure.concerned() - {entry.node}
            deadline = loop_time() + longest_wait(self._cluster_size)
        entry.awaited = self._progress.late(entry.awaited, version)
        # Checkpoints are sent in about the same order, so the last Node causes the fewest further checks.
        last = next((node for node in reversed(list(entry.awaited)) if self._is_awaited(node, version)), None)
        if last is not None and loop_time() < deadline and not entry.closed:
            self._watch(entry, [last])
            self._deadlines[entry] = deadline
            return True
        for node in entry.awaited:
            if self._is_awaited(node, version):
                self._missed[node] = version
            yield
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
