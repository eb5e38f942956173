"""Watches the next members in the ring, and tells who of them has died. ``timing`` explains the times.

Who does not answer is called over TCP as well. Some networks let nothing else through; and its kernel accepts
or refuses the call also while the agent is held up or started anew. Then its machine is there, and forwards.

Members of whom another node says that they are dead are looked at as well, until they answer.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

import msgspec

from agent.memberlist import timing
from agent.memberlist.members import Member, Members
from agent.memberlist.messages import Endpoint, IndirectPing, Message, Ping, octets
from agent.memberlist.questions import Questions

_MOST_DOUBTED = 100

Send = Callable[[Endpoint, Message], None]


class _Watched(msgspec.Struct):
    member: Member
    heard: float  # the last sign of its machine, or when watching began
    answer: float  # the same of its agent
    ping_at: float
    help_at: float = 0.0
    call_at: float = 0.0
    denied: bool = False  # whether somebody else got no answer either
    sure: bool = False  # whether it has answered at all

    def answered(self, now: float) -> None:
        silence = now - self.heard
        if silence > timing.SUSPECT:
            self.member.be_patient(silence, now)
        self.answer = max(self.answer, now)
        self.reached(now)
        self.sure = True

    def reached(self, now: float) -> None:
        self.heard = max(self.heard, now)
        self.denied = False

    def got_no_answer(self, now: float) -> None:
        self.denied = now - self.heard >= timing.SUSPECT


class Watch:
    def __init__(self, members: Members, questions: Questions, send: Send, call: Send) -> None:
        """``send`` goes over UDP, ``call`` over TCP."""
        self._members = members
        self._questions = questions
        self._send = send
        self._call = call
        self._watched: dict[str, _Watched] = {}
        self._doubted: dict[str, _Watched] = {}
        self._as_of = -1  # which changes the ring is made of
        self._answering = False  # the last tick pinged everybody, and all had answered the ping before

    @property
    def calm(self) -> bool:
        return self._answering and not self._doubted and self._as_of == self._members.changes

    def doubt(self, member: Member, now: float) -> None:
        if member is self._members.me:
            return  # it would take itself for dead where a firewall keeps its packets from itself
        if member.name not in self._watched and len(self._doubted) < _MOST_DOUBTED:
            self._doubted.setdefault(member.name, _Watched(member, now, now, now))

    def reached(self, name: str, now: float) -> None:
        """The machine of this member is there, whatever its agent does."""
        watched = self._watched.get(name) or self._doubted.get(name)
        if watched is not None:
            watched.reached(now)

    def tick(self, now: float, held_up: float) -> list[tuple[Member, bool]]:
        """Pings who is due, and returns who is dead, and whether somebody else says so too. ``held_up``: for
        how long this node itself did not get to run. Answers may have come meanwhile and wait to be read, so
        that time says nothing about the others."""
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
        everybody = {**self._watched, **self._doubted}
        for watched in everybody.values():
            watched.heard = min(now, watched.heard + held_up)
            watched.answer = min(now, watched.answer + held_up)
        silent = {name for name, watched in everybody.items() if now - watched.heard >= timing.SUSPECT}
        # All are pinged together, so that there is a rest in between.
        due = any(now >= watched.ping_at - timing.TICK / 2 for watched in everybody.values())
        self._answering = all(
            due and now - watched.heard < timing.PING + timing.TICK for watched in everybody.values()
        )
        dead = []
        for name, watched in everybody.items():
            if now - watched.answer >= timing.AWAY:
                dead.append((watched.member, True))
                continue
            if name in silent:
                if self._is_dead(watched, now):
                    dead.append((watched.member, watched.denied))
                    continue
                if now >= watched.call_at:
                    watched.call_at = now + timing.CALL
                    number = self._questions.ask(now, watched.answered)
                    self._call(watched.member.endpoint, Ping(number, name, self._members.me.name))
                if now >= watched.help_at:
                    watched.help_at = now + timing.ASK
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
        return watched.denied or others <= 0 or silence >= max(timing.ALONE, patience)

    def _ask_others(self, watched: _Watched, now: float, silent: Collection[str]) -> None:
        member, me = watched.member, self._members.me.name
        address = octets(member.endpoint[0])
        for helper in self._members.some(timing.HELPERS, without=silent):
            number = self._questions.ask(now, watched.answered, watched.got_no_answer)
            self._send(
                helper.endpoint, IndirectPing(number, address, member.endpoint[1], member.name, True, me)
            )
