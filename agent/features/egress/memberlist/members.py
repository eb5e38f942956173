"""The membership table, and how Alive, Suspect and Dead messages update it. No I/O.

A Node increments its incarnation number to refute a claim about itself. The higher incarnation wins; on a
tie, Suspect or Dead overrides Alive.
"""

from __future__ import annotations

import bisect
import enum
import hashlib
import math
import random
from collections.abc import Collection

import msgspec

from agent.features.egress.memberlist import timing
from agent.features.egress.memberlist.exchange import MOST_MEMBERS, Entry
from agent.features.egress.memberlist.messages import (
    VERSIONS,
    Alive,
    Dead,
    Endpoint,
    State,
    Suspect,
    blob,
    octets,
    raw,
)

_HIGHEST = 0xFFFFFFF0
"""The highest incarnation number that is accepted. A member could not refute a higher one."""
_PRESUMED = 0
"""The incarnation of a member that is only presumed alive. Any real one is higher."""


class Verdict(enum.Enum):
    NEWS = "to be passed on"
    FALSE = "about this node, and wrong"
    OLD = "known, or without meaning"


class Member(msgspec.Struct):
    name: str
    endpoint: Endpoint
    incarnation: int
    state: State = State.ALIVE  # never SUSPECT: the failure detector tracks suspicion
    since: float = 0.0
    meta: bytes = b""
    versions: bytes = VERSIONS
    accused: int = -1  # the incarnation for which suspicion was passed on
    allowed: float = timing.DEAD  # seconds of silence before it is declared dead
    allowed_until: float = 0.0
    periods: timing.Periods = timing.DEFAULT_PERIODS  # from the local configuration, not the member's

    def patience(self, now: float) -> float:
        return self.allowed if now < self.allowed_until else self.periods.dead

    def extend_timeout(self, silence: float, now: float) -> None:
        """Temporarily extend the timeout of a member that replied after ``silence`` seconds."""
        self.allowed = min(self.periods.lenient, max(self.patience(now), 2 * silence))
        self.allowed_until = now + timing.LENIENCE


class Members:
    def __init__(self, me: Member, choice: random.Random) -> None:
        self.me = me
        self.changes = 0  # counts changes to the set of live members
        self._all = {me.name: me}
        self._ring = [(_place(me.name), me.name)]  # live members
        self._names: frozenset[str] | None = None  # cached, because it is read after every packet
        self._random = choice

    def __getitem__(self, name: str) -> Member:
        return self._all[name]

    def get(self, name: str) -> Member | None:
        return self._all.get(name)

    @property
    def living(self) -> int:
        return len(self._ring)

    def presume(self, name: str, endpoint: Endpoint, now: float) -> None:
        """Add a member that was alive before the restart, and treat it as alive until shown otherwise."""
        if name not in self._all and len(self._all) < MOST_MEMBERS:
            member = self._add(name, endpoint, _PRESUMED)
            self._turn(member, State.ALIVE, now)

    def is_confirmed_alive(self, name: str) -> bool:
        """Return whether gossip has confirmed the member as alive, rather than it being presumed."""
        return self.lives(name) and self._all[name].incarnation > _PRESUMED

    def names(self) -> frozenset[str]:
        if self._names is None:
            self._names = frozenset(name for _, name in self._ring)
        return self._names

    def lives(self, name: str) -> bool:
        member = self._all.get(name)
        return member is not None and member.state is State.ALIVE

    def alive(self, said: Alive, now: float) -> Verdict:
        """Apply an Alive message. Raises Malformed for an invalid address, without changing anything."""
        member = self._all.get(said.node)
        if said.incarnation > _HIGHEST or (member is None and len(self._all) >= MOST_MEMBERS):
            return Verdict.OLD
        if member is not None and said.incarnation <= member.incarnation:
            return Verdict.OLD
        endpoint, meta, versions = said.endpoint, blob(said.meta)[:512], blob(said.vsn)[:6] or VERSIONS
        if member is None:
            member = self._add(said.node, endpoint, said.incarnation)
        elif member is self.me:
            return Verdict.FALSE if endpoint == member.endpoint else Verdict.OLD
        elif self.is_confirmed_alive(said.node) and endpoint != member.endpoint:
            return Verdict.OLD  # name conflict: the first Node wins while it is alive
        elif (
            member.state is State.DEAD
            and now - member.since < timing.OBJECTION
            and said.incarnation == member.incarnation + 1
        ):
            member.extend_timeout(member.patience(now), now)  # it had not died at all
        member.endpoint, member.incarnation = endpoint, said.incarnation
        member.meta, member.versions = meta, versions
        self._turn(member, State.ALIVE, now)
        return Verdict.NEWS

    def suspect(self, said: Suspect) -> Verdict:
        """Handle a Suspect message. It changes no state, but is rebroadcast so that it can be refuted."""
        member = self._all.get(said.node)
        if member is None or not member.incarnation <= said.incarnation <= _HIGHEST:
            return Verdict.OLD
        if member is self.me:
            return Verdict.FALSE
        if member.state is not State.ALIVE or member.accused == said.incarnation:
            return Verdict.OLD
        member.accused = said.incarnation
        return Verdict.NEWS

    def dead(self, said: Dead, now: float) -> Verdict:
        member = self._all.get(said.node)
        if member is None or not member.incarnation <= said.incarnation <= _HIGHEST:
            return Verdict.OLD
        if member is self.me:
            return Verdict.FALSE
        if member.state is not State.ALIVE:
            return Verdict.OLD
        member.incarnation = said.incarnation
        self._turn(member, State.LEFT if said.from_ == said.node else State.DEAD, now)
        return Verdict.NEWS

    def leave(self, now: float) -> None:
        self._turn(self.me, State.LEFT, now)

    def _add(self, name: str, endpoint: Endpoint, incarnation: int) -> Member:
        self._all[name] = Member(name, endpoint, incarnation, State.DEAD, -math.inf, periods=self.me.periods)
        return self._all[name]

    def _turn(self, member: Member, state: State, now: float) -> None:
        if (state is State.ALIVE) != (member.state is State.ALIVE):
            place = (_place(member.name), member.name)
            if state is State.ALIVE:
                bisect.insort(self._ring, place)
            else:
                del self._ring[bisect.bisect_left(self._ring, place)]
            self.changes += 1
            self._names = None
        member.state, member.since = state, now

    def successors(self, count: int) -> list[Member]:
        """Return the next ``count`` live members in the ring, whose order is the same on all Nodes."""
        start = bisect.bisect_right(self._ring, (_place(self.me.name), self.me.name))
        around = self._ring[start : start + count]
        around += self._ring[: count - len(around)]
        return [self._all[name] for _, name in dict.fromkeys(around) if name != self.me.name]

    def some(self, count: int, without: Collection[str] = ()) -> list[Member]:
        """Return up to ``count`` random live members, excluding this Node and ``without``."""
        drawn = self._random.sample(self._ring, min(len(self._ring), count + 1 + len(without)))
        found = [self._all[name] for _, name in drawn if name != self.me.name and name not in without]
        return found[:count]

    def forget(self, known: Collection[str], now: float) -> None:
        """Delete long-dead members that are not among the ``known`` Nodes."""
        for member in list(self._all.values()):
            gone = member.state is not State.ALIVE and now - member.since > timing.FORGET
            if gone and member.name not in known and member is not self.me:
                del self._all[member.name]

    def entries(self) -> list[Entry]:
        """Return the membership table for a full state exchange."""
        return [
            Entry(
                member.name, octets(member.endpoint[0]), member.endpoint[1], member.incarnation,
                int(member.state), raw(member.meta), raw(member.versions),
            )
            for member in self._all.values()
            if member.incarnation > _PRESUMED
        ]  # fmt: skip


def _place(name: str) -> bytes:
    """Return a member's ring position. Hashed, since Nodes with adjacent names often share a rack."""
    return hashlib.blake2b(name.encode(), digest_size=8).digest()
