"""Probe this Node's successors in the ring and report those that failed. See ``timing`` for the timeouts.

A silent member is also probed over TCP. Some networks block UDP, and an accepted or refused connection proves
that the host is up and forwarding even while its agent is stalled or restarting.

Members that another Node reports as dead are also probed, until they reply.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

import msgspec

from agent.features.egress.memberlist import timing
from agent.features.egress.memberlist.members import Member, Members
from agent.features.egress.memberlist.messages import Endpoint, IndirectPing, Message, Ping, octets
from agent.features.egress.memberlist.pending_probes import PendingProbes

_MOST_DOUBTED = 100

Send = Callable[[Endpoint, Message], None]


class _Watched(msgspec.Struct):
    member: Member
    heard: float  # when its host last responded, or probing began
    answer: float  # when its agent last responded
    ping_at: float
    help_at: float = 0.0
    call_at: float = 0.0
    denied: bool = False  # an indirect probe failed too
    sure: bool = False  # whether it has answered at all

    def answered(self, now: float) -> None:
        silence = now - self.heard
        if silence > self.member.periods.suspect:
            self.member.extend_timeout(silence, now)
        self.answer = max(self.answer, now)
        self.reached(now)
        self.sure = True

    def reached(self, now: float) -> None:
        self.heard = max(self.heard, now)
        self.denied = False

    def got_no_answer(self, now: float) -> None:
        self.denied = now - self.heard >= self.member.periods.suspect


class FailureDetector:
    def __init__(self, members: Members, questions: PendingProbes, send: Send, call: Send) -> None:
        """Create a detector that probes members over UDP with ``send``, and over TCP with ``call``."""
        self._members = members
        self._periods = members.me.periods
        self._questions = questions
        self._send = send
        self._call = call
        self._watched: dict[str, _Watched] = {}
        self._doubted: dict[str, _Watched] = {}
        self._as_of = -1  # ``Members.changes`` when the targets were chosen
        self._answering = False  # the last tick pinged all targets, and none was overdue

    @property
    def calm(self) -> bool:
        return self._answering and not self._doubted and self._as_of == self._members.changes

    def doubt(self, member: Member, now: float) -> None:
        if member is self._members.me:
            return  # a firewall may block a probe to itself
        if member.name not in self._watched and len(self._doubted) < _MOST_DOUBTED:
            self._doubted.setdefault(member.name, _Watched(member, now, now, now))

    def reached(self, name: str, now: float) -> None:
        """Record that this member's host is reachable, even if its agent is not."""
        watched = self._watched.get(name) or self._doubted.get(name)
        if watched is not None:
            watched.reached(now)

    def tick(self, now: float, held_up: float) -> list[tuple[Member, bool]]:
        """Send due pings. Return the dead members, each with whether the failure is confirmed.

        ``held_up`` is how long this process was stalled. It does not count as silence: replies may be unread.
        """
        if self._as_of != self._members.changes:
            self._as_of = self._members.changes
            self._watched = {
                member.name: self._watched.get(member.name) or _Watched(member, now, now, now)
                for member in self._members.successors(timing.WATCHERS)
            }
        if self._doubted:
            self._doubted = {
                name: watched
                for name, watched in self._doubted.items()
                if not watched.sure and self._members.lives(name) and name not in self._watched
            }
        all_nodes = {**self._watched, **self._doubted}
        for watched in all_nodes.values():
            watched.heard = min(now, watched.heard + held_up)
            watched.answer = min(now, watched.answer + held_up)
        silent = {name for name, watched in all_nodes.items() if now - watched.heard >= self._periods.suspect}
        # Ping all targets together, so that the agent can sleep between rounds.
        due = any(now >= watched.ping_at - timing.TICK / 2 for watched in all_nodes.values())
        self._answering = all(
            due and now - watched.heard < timing.PING + timing.TICK for watched in all_nodes.values()
        )
        dead = []
        for name, watched in all_nodes.items():
            if now - watched.answer >= timing.AWAY:
                dead.append((watched.member, True))
                continue
            if name in silent:
                if self._is_dead(watched, now):
                    dead.append((watched.member, watched.denied))
                    continue
                if now >= watched.call_at:
                    watched.call_at = now + self._periods.call
                    number = self._questions.ask(now, watched.answered)
                    self._call(watched.member.endpoint, Ping(number, name, self._members.me.name))
                if now >= watched.help_at:
                    watched.help_at = now + self._periods.ask
                    self._ask_others(watched, now, silent)
            if due or name in silent:
                watched.ping_at = now + timing.PING
                number = self._questions.ask(now, watched.answered)
                self._send(watched.member.endpoint, Ping(number, name, self._members.me.name))
        return dead

    def _is_dead(self, watched: _Watched, now: float) -> bool:
        silence, patience = now - watched.heard, watched.member.patience(now)
        if silence < patience:
            return False
        others = self._members.living - 2  # without this node and that one
        return watched.denied or others <= 0 or silence >= max(self._periods.alone, patience)

    def _ask_others(self, watched: _Watched, now: float, silent: Collection[str]) -> None:
        member, me = watched.member, self._members.me.name
        address = octets(member.endpoint[0])
        for helper in self._members.some(timing.HELPERS, without=silent):
            number = self._questions.ask(now, watched.answered, watched.got_no_answer)
            self._send(
                helper.endpoint, IndirectPing(number, address, member.endpoint[1], member.name, True, me)
            )
