"""Track each owner's desired flows, and merge those with the same key (table, priority, match). No I/O.

Conjunction clauses merge into one flow with all their actions. Equal flows are installed once and stay until
the last owner removes them. Different flows conflict: the first wins, and an error is logged. Bodies listed
in ``interchangeable`` have the same verdict and do not conflict; the last one listed wins.

Flows found in the switch that no owner has declared yet are *unclaimed*. They stay, merged with the desired
flows, until ``give_up``, so a starting agent removes nothing before it has synced.

Owners may make changes while a bundle is being sent. The bundle uses a snapshot, so a rule that changes
priority moves entirely within one bundle.
"""

from __future__ import annotations

import bisect
import logging
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Sequence

from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.flow import Flow, conjunctions, join_conjunctions

log = logging.getLogger(__name__)


class _Shared:
    """Merges the flows that several owners declare for the same table, priority and match.

    Thousands of rules may share one flow, so the result is maintained incrementally.
    """

    __slots__ = ("_actions", "_plain", "_twice", "claims")

    def __init__(self) -> None:
        self.claims: dict[int, Flow] = {}  # by identity: two owners may want equal flows
        self._actions: list[bytes] = []  # the conjunction actions of all claims, ordered
        self._twice = 0  # the number of duplicates in _actions
        self._plain: Counter[tuple[bytes, int]] = Counter()  # non-conjunctive claims by (body, cookie)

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
    """The desired flows by owner. ``dirty`` holds the keys that may have changed since the last ``take``."""

    def __init__(self) -> None:
        self._taken: set[bytes] = set()  # the keys whose flows are being sent
        self._meant: dict[bytes, Flow | CodecError | None] = {}  # snapshots of taken keys that changed since
        self._owned: dict[str, tuple[Flow, ...]] = {}
        self._parts: dict[str, set[str]] = {}  # part names by owner; each part is itself an owner
        self._claims: dict[bytes, Flow | _Shared] = {}
        self._unclaimed: dict[bytes, Flow] = {}
        self.dirty: set[bytes] = set()
        self.interchangeable: Sequence[bytes] = ()

    def __len__(self) -> int:
        return len(self._claims)

    def want(self, owner: str, flows: Sequence[Flow]) -> None:
        """Replace the owner's desired flows. If two have the same key, the last wins."""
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
        """Set a numbered, additional set of the owner's flows. Empty ``flows`` removes the part."""
        part, parts = f"{owner} (part {number})", self._parts.setdefault(owner, set())
        self.want(part, flows)
        if flows:
            parts.add(part)
        else:
            parts.discard(part)
        if not parts:
            del self._parts[owner]

    def drop(self, owner: str) -> None:
        """Remove the owner's flows, if it has any."""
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
        """Return and clear the keys of the flows that may have changed, in order to send them.

        Until ``taken_over`` is called, ``meant`` returns these flows as they are now.
        """
        self._taken, self.dirty = self.dirty, set()
        return self._taken

    def meant(self, key: bytes) -> Flow | None:
        """Return a desired flow as it was when ``take`` started the current commit.

        Raises CodecError if too many rules share the flow.
        """
        if key in self._meant:
            held = self._meant[key]
            if isinstance(held, CodecError):
                raise held
            return held
        return self.flow(key)

    def taken_over(self) -> None:
        self._taken, self._meant = set(), {}

    def _hold(self, keys: Iterable[bytes]) -> None:
        """Snapshot the flows of keys that are about to change while they are being sent."""
        for key in keys:
            if key in self._taken and key not in self._meant:
                try:
                    self._meant[key] = self.flow(key)
                except CodecError as error:
                    self._meant[key] = error

    # --- merged flows ---

    def flow(self, key: bytes) -> Flow | None:
        """Return the desired flow for a (table, priority, match) key. Raises CodecError if too many
        share it.
        """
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
        """Return the owners of a key. Slow; meant for error messages."""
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
        """Preserve a flow that is in the switch but that no owner has declared, until ``give_up``.

        Old clauses of conjunctions that are desired again (``known``, as packed IDs) are not kept.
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
        """Discard the previous agent's flows for keys that an owner has now declared.

        Conjunction clauses stay, because other rules may need them.
        """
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
        """Discard the previous agent's flows that no owner has declared, and return their number."""
        self._hold(self._unclaimed)
        found, self._unclaimed = self._unclaimed, {}
        self.dirty.update(found)
        return len(found)


def _merged(wanted: Flow | None, kept: Flow) -> Flow:
    """Merge a flow left by the previous agent with the desired flow of the same table, priority and match."""
    if wanted is None:
        return kept
    mine, theirs = conjunctions(wanted.body), conjunctions(kept.body)
    if mine is None or theirs is None:
        return wanted
    known = {action[12:] for action in mine}
    actions = sorted([*mine, *(action for action in theirs if action[12:] not in known)])
    return Flow(wanted.key, wanted.cookie, join_conjunctions(actions))
