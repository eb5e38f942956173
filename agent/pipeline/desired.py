"""What is wanted by whom, and the flow that follows from it. No I/O.

Several owners may want flows with the same key (table, priority, match). Clauses of conjunctions are merged
into one flow that carries the conjunctions of all; equal flows are one flow, which stays until its last owner
drops it; owners that want different things are a conflict, which the first one wins and which is reported.
(Bodies that a feature calls ``interchangeable`` are none: they decide the same, and the last of them wins.)

Flows that a switch had already and nobody here has asked for yet are *unclaimed*: they stay, merged with what
is wanted, until they are given up. So an agent that starts takes nothing away before it knows everything.

Sending a difference takes a while, and meanwhile owners go on. What is sent is what was wanted at the moment
when it was taken: a rule that moves to another priority moves in one bundle or in the next, never half.
"""

from __future__ import annotations

import bisect
import logging
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Sequence

from agent.openflow.codec.errors import CodecError
from agent.openflow.codec.flow import Flow, conjunctions, join_conjunctions

log = logging.getLogger(__name__)


class _Shared:
    """The claims of several owners on one key. Thousands of rules may share a flow: nothing here that a
    commit needs walks through all claims."""

    __slots__ = ("_actions", "_plain", "_twice", "claims")

    def __init__(self) -> None:
        self.claims: dict[int, Flow] = {}  # by identity: two owners may want equal flows
        self._actions: list[bytes] = []  # the conjunction actions of all claims, ordered
        self._twice = 0  # how many of them are there more than once
        self._plain: Counter[tuple[bytes, int]] = Counter()  # what the claims that are not conjunctive want

    def add(self, flow: Flow) -> None:
        self.claims[id(flow)] = flow
        found = conjunctions(flow.body)
        if found is None:
            self._plain[flow.body, flow.cookie] += 1
            return
        actions = self._actions
        for action in found:
            index = bisect.bisect_left(actions, action)
            if index < len(actions) and actions[index] == action:
                self._twice += 1
            actions.insert(index, action)

    def remove(self, flow: Flow) -> None:
        del self.claims[id(flow)]
        found = conjunctions(flow.body)
        if found is None:
            self._plain[flow.body, flow.cookie] -= 1
            if not self._plain[flow.body, flow.cookie]:
                del self._plain[flow.body, flow.cookie]
            return
        actions = self._actions
        for action in found:
            index = bisect.bisect_left(actions, action)
            del actions[index]
            if index < len(actions) and actions[index] == action:
                self._twice -= 1

    def flow(self, interchangeable: Sequence[bytes] = ()) -> Flow:
        first = next(iter(self.claims.values()))
        if not self._plain:
            actions = list(dict.fromkeys(self._actions)) if self._twice else self._actions
            return Flow(first.key, first.cookie, join_conjunctions(actions))
        if self._actions or len(self._plain) > 1:
            if not self._actions and all(body in interchangeable for body, _ in self._plain):
                return max(self.claims.values(), key=lambda flow: interchangeable.index(flow.body))
            different = {(flow.body, flow.cookie): flow for flow in self.claims.values()}
            log.error(
                "several features want different flows under one match; the first one stays:%s",
                "".join(f"\n{flow}" for flow in different.values()),
            )
        return first


class Desired:
    """Who wants which flows. ``dirty`` are the keys whose flow may have changed since they were last
    taken."""

    def __init__(self) -> None:
        self._taken: set[bytes] = set()  # the keys whose flows are being sent
        self._meant: dict[bytes, Flow | CodecError | None] = {}  # what it was for those that changed since
        self._owned: dict[str, tuple[Flow, ...]] = {}
        self._parts: dict[str, set[str]] = {}  # of owners that have any; each is an owner itself
        self._claims: dict[bytes, Flow | _Shared] = {}
        self._unclaimed: dict[bytes, Flow] = {}
        self.dirty: set[bytes] = set()
        self.interchangeable: Sequence[bytes] = ()

    def __len__(self) -> int:
        return len(self._claims)

    def want(self, owner: str, flows: Sequence[Flow]) -> None:
        """From now on the owner wants these flows and no others. Of two with one key the last one counts."""
        before = self._owned.get(owner)
        if before is None:
            if not flows:
                return
            # The hot path: a new owner. Keys within one owner are nearly always distinct.
            claims, dirty = self._claims, self.dirty
            fresh: dict[bytes, Flow] = {flow.key: flow for flow in flows}
            if self._taken:
                self._hold(fresh)
            if self._unclaimed:
                self._known_again(fresh)
            self._owned[owner] = tuple(fresh.values())
            for key, flow in fresh.items():
                there = claims.get(key)
                if there is None:
                    claims[key] = flow
                elif isinstance(there, _Shared):
                    there.add(flow)
                else:
                    self._share(key, there, flow)
            dirty.update(fresh)
            return
        if not flows:
            self.drop(owner)
            return
        old = {flow.key: flow for flow in before}
        new = {flow.key: flow for flow in flows}
        for key, flow in old.items():
            replacement = new.get(key)
            if replacement is not None and replacement == flow:
                new[key] = flow  # keep the object that is claimed already
            else:
                self._release(flow)
        for key, flow in new.items():
            if old.get(key) is not flow:
                self._claim(key, flow)
        self._owned[owner] = tuple(new.values())

    def want_part(self, owner: str, number: int, flows: Sequence[Flow]) -> None:
        """Beside what the owner wants otherwise, until the part is wanted without flows."""
        part, parts = f"{owner} (part {number})", self._parts.setdefault(owner, set())
        self.want(part, flows)
        if flows:
            parts.add(part)
        else:
            parts.discard(part)
        if not parts:
            del self._parts[owner]

    def drop(self, owner: str) -> None:
        """The owner wants nothing any more. Unknown owners are no error."""
        for flow in self._owned.pop(owner, ()):
            self._release(flow)

    def _claim(self, key: bytes, flow: Flow) -> None:
        if self._taken:
            self._hold((key,))
        if self._unclaimed:
            self._known_again((key,))
        there = self._claims.get(key)
        if there is None:
            self._claims[key] = flow
        elif isinstance(there, _Shared):
            there.add(flow)
        else:
            self._share(key, there, flow)
        self.dirty.add(key)

    def _share(self, key: bytes, one: Flow, other: Flow) -> None:
        shared = self._claims[key] = _Shared()
        shared.add(one)
        shared.add(other)

    def _release(self, flow: Flow) -> None:
        if self._taken:
            self._hold((flow.key,))
        there = self._claims[flow.key]
        if isinstance(there, _Shared):
            there.remove(flow)
            if len(there.claims) == 1:
                self._claims[flow.key] = next(iter(there.claims.values()))
        else:
            del self._claims[flow.key]
        self.dirty.add(flow.key)

    # --- sending ---

    def take(self) -> set[bytes]:
        """The dirty keys; they are clean now. ``meant`` says until ``taken_over`` what was wanted then."""
        self._taken, self.dirty = self.dirty, set()
        return self._taken

    def meant(self, key: bytes) -> Flow | None:
        """The flow that was wanted under a key when it was taken. Raises CodecError if too many share it."""
        if key in self._meant:
            held = self._meant[key]
            if isinstance(held, CodecError):
                raise held
            return held
        return self.flow(key)

    def taken_over(self) -> None:
        self._taken, self._meant = set(), {}

    def _hold(self, keys: Iterable[bytes]) -> None:
        """These keys are about to change: what is being sent stays as it was."""
        for key in keys:
            if key in self._taken and key not in self._meant:
                try:
                    self._meant[key] = self.flow(key)
                except CodecError as error:
                    self._meant[key] = error

    # --- what follows from it ---

    def flow(self, key: bytes) -> Flow | None:
        """The flow that should be in the switch under this key. Raises CodecError if too many share it."""
        there = self._claims.get(key)
        wanted = there.flow(self.interchangeable) if isinstance(there, _Shared) else there
        if self._unclaimed:
            kept = self._unclaimed.get(key)
            if kept is not None:
                return _merged(wanted, kept)
        return wanted

    def wants(self, key: bytes) -> bool:
        """Whether there should be a flow under this key."""
        return key in self._claims or key in self._unclaimed

    def keys(self) -> Iterator[bytes]:
        yield from self._claims
        yield from (key for key in self._unclaimed if key not in self._claims)

    def owners(self, key: bytes) -> list[str]:
        """Who wants the flow with this key. Slow: for error messages."""
        return [owner for owner, flows in self._owned.items() if any(flow.key == key for flow in flows)]

    def owned(self, owner: str) -> tuple[Flow, ...]:
        if owner not in self._parts:
            return self._owned.get(owner, ())
        names = (owner, *self._parts[owner])
        return tuple({flow.key: flow for name in names for flow in self._owned.get(name, ())}.values())

    # --- unclaimed flows ---

    @property
    def has_unclaimed(self) -> bool:
        return bool(self._unclaimed)

    def keep(self, flow: Flow, known: Container[bytes]) -> None:
        """This flow was found in the switch and differs from what is wanted; it stays until ``give_up``.

        A conjunction that is wanted again (``known`` has the numbers, in bytes) is wanted as it is now: its
        former clauses do not stay.
        """
        actions = conjunctions(flow.body)
        if actions is None:
            if flow.key in self._claims:
                return
        else:
            rest = [action for action in actions if action[-4:] not in known]
            if not rest:
                return
            flow = Flow(flow.key, flow.cookie, join_conjunctions(rest))
        self._unclaimed[flow.key] = flow

    def _known_again(self, keys: Iterable[bytes]) -> None:
        """Somebody asks for flows under these keys: what was found there does not outlive them. Clauses of
        conjunctions may still be others'."""
        for key in keys:
            found = self._unclaimed.get(key)
            if found is not None and conjunctions(found.body) is None:
                del self._unclaimed[key]

    def unclaimed_conjunctions(self) -> set[int]:
        return {
            int.from_bytes(action[-4:], "big")
            for flow in self._unclaimed.values()
            for action in conjunctions(flow.body) or ()
        }

    def give_up(self) -> int:
        """Lets go of the flows that nobody has claimed meanwhile. Gives how many there were."""
        self._hold(self._unclaimed)
        found, self._unclaimed = self._unclaimed, {}
        self.dirty.update(found)
        return len(found)


def _merged(wanted: Flow | None, kept: Flow) -> Flow:
    """A flow found in the switch, together with what is wanted by now."""
    if wanted is None:
        return kept
    mine, theirs = conjunctions(wanted.body), conjunctions(kept.body)
    if mine is None or theirs is None:
        return wanted
    known = {action[12:] for action in mine}
    actions = sorted([*mine, *(action for action in theirs if action[12:] not in known)])
    return Flow(wanted.key, wanted.cookie, join_conjunctions(actions))
