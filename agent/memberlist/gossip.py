"""One node's part in the gossip: packets and the time go in, packets and who is alive come out. No sockets.

    receive ─▶ answers, errands, what is said of members ─┬▶ members ─▶ alive
    tick ────▶ watch (who is silent), knocks (who is back) ┘      └▶ news ─▶ packets

Whoever drives it calls ``tick`` every ``timing.TICK``, or every ``timing.PING`` while all is ``calm``, and
after each call sends ``packets`` and sees to ``syncs`` and ``calls``.
"""

from __future__ import annotations

import math
import random
from collections.abc import Collection, Iterable, Mapping

from agent.memberlist import timing
from agent.memberlist.errands import Errands
from agent.memberlist.exchange import Entry
from agent.memberlist.members import Member, Members, Verdict
from agent.memberlist.messages import (
    VERSIONS,
    Ack,
    Alive,
    Dead,
    Endpoint,
    IndirectPing,
    Kind,
    Message,
    Nack,
    Ping,
    State,
    Suspect,
    decode,
    encode,
    octets,
    raw,
)
from agent.memberlist.news import News
from agent.memberlist.packets import SIZE, cost, pack, unpack
from agent.memberlist.questions import Questions
from agent.memberlist.watch import Watch

_LATE = 0.005  # seconds by which every event loop may be late now and then


class Gossip:
    def __init__(
        self,
        name: str,
        endpoint: Endpoint,
        incarnation: int,
        now: float,
        choice: random.Random | None = None,
        before: Collection[str] = (),
    ) -> None:
        """``incarnation``: higher than all that a node of this name ever had; seconds since 1970 will do.
        ``before``: who was alive when a process before this one ended. All agents may be starting at once."""
        self._random = choice or random.Random()
        self._me = Member(name, endpoint, incarnation, since=now)
        self.members = Members(self._me, self._random)
        self.packets: list[tuple[Endpoint, bytes]] = []
        self.syncs: list[Endpoint] = []  # with whom to exchange everything that is known
        self.calls: list[tuple[Endpoint, Ping]] = []  # to be sent over TCP, because UDP brings no answer
        self._news = News()
        self._questions = Questions(self._random)
        self._watch = Watch(self.members, self._questions, self._send, self._call)
        self._errands = Errands(name, self._questions, self._send)
        self._peers: dict[str, Endpoint] | None = None
        self._before = before
        self._missed: set[str] = set()  # whom this node itself has found dead
        self._settled = False
        self._settle_at = math.inf
        self._fresh = False  # whether there are news that nobody was told yet
        self._told_at = self._gossip_at = self._knock_at = self._forget_at = now
        self._sync_at = now + timing.SYNC * self._random.random()
        self._tick_at = self._wake_at = now
        self.urgent = True  # whether anything depends on who is alive
        self._announce()

    @property
    def alive(self) -> frozenset[str]:
        """Nobody until it is known whether there are others: a node that has just started and takes itself
        for the only one would claim everything for itself."""
        if not self._settled or self._me.state is not State.ALIVE:
            return frozenset()
        return self.members.names()

    def set_peers(self, peers: Mapping[str, Endpoint], now: float) -> None:
        """The nodes that exist, without this one. Those not alive are asked again and again."""
        first, self._peers = self._peers is None, dict(peers)
        if first:
            for name in self._before:
                if name in peers:
                    self.members.presume(name, peers[name], now)
            self._settle_at = now + timing.SETTLE if peers else now
            self.syncs += [endpoint for _, endpoint in self._absent(1)]
        self._settled = self._settled or now >= self._settle_at
        self._knock_at = now

    def receive(self, packet: bytes, sender: Endpoint, now: float) -> None:
        """Raises Malformed; what came before the malformed part counts."""
        for data in unpack(packet):
            if data[:1] != bytes((Kind.USER,)):
                self._hear(decode(data), data, sender, now)
        self._tell_at_once(now)

    def merge(self, entries: Iterable[Entry], now: float) -> None:
        """What another node knows, or a part of it; ``joined`` comes after the last one. Raises Malformed."""
        for entry in entries:
            said: Alive | Dead | Suspect
            match entry.state:
                case State.ALIVE:
                    said = Alive(entry.incarnation, entry.name, entry.addr, entry.port, entry.meta, entry.vsn)
                case State.LEFT:
                    said = Dead(entry.incarnation, entry.name, entry.name)
                case _ if self.members.lives(entry.name) and not self.members.heard_of(entry.name):
                    said = Dead(entry.incarnation, entry.name)  # that it lives is only presumed here
                case _:  # if it lives, it will hear of this and object
                    said = Suspect(entry.incarnation, entry.name, self._me.name)
                    member = self.members.get(entry.name)
                    if member and member.state is State.ALIVE and member.incarnation <= entry.incarnation:
                        self._watch.doubt(member, now)
            self._learn(said, now, second_hand=True)
        self._tell_at_once(now)

    def joined(self) -> None:
        """There are others, and all that one of them knows has been merged."""
        self._settled = True

    def answered(self, ping: Ping, now: float) -> None:
        """One of ``calls`` was."""
        self._questions.answer(ping.seq_no, now)

    def reached(self, ping: Ping, now: float) -> None:
        """One of ``calls`` has found the machine, whether or not the agent answers."""
        self._watch.reached(ping.node, now)

    def tick(self, now: float) -> None:
        self._errands.tick(now, _late(now - self._wake_at))
        held_up = _late(now - self._tick_at)  # a long rest says as little about the others
        self._questions.forget(now)
        if self._me.state is State.ALIVE:
            for member, confirmed in self._watch.tick(now, held_up):
                said = Dead(member.incarnation, member.name, self._me.name)
                self._missed.add(member.name)
                # Who is cut off takes all others for dead, and must not tell them so when it is back.
                self._learn(said, now, passed_on=confirmed)
                self._send(member.endpoint, said)  # if it lives after all, it can object at once
            self._look_around(now)
        self._tell_at_once(now)
        if now >= self._gossip_at - timing.TICK / 2:
            self._gossip_at = now + timing.GOSSIP
            self._tell(timing.FANOUT - 1, now)
        self._tick_at = now + (timing.PING if self.calm else timing.TICK)
        self._wake_at = now + (self.rest if self.calm else timing.TICK)

    @property
    def rest(self) -> float:
        """Seconds from a tick to the next, while it is calm."""
        return timing.PING if self.urgent else timing.LEISURE

    @property
    def calm(self) -> bool:
        """Whether there is nothing to do before the next pings. Anything that comes in may end it."""
        return self._settled and not self._fresh and self._errands.calm and self._watch.calm

    def leave(self, now: float) -> None:
        """Say goodbye. It goes out with the next ticks; answers are given until the end."""
        if self._me.state is State.ALIVE:
            said = Dead(self._me.incarnation, self._me.name, self._me.name)
            self._news.add(said.node, encode(said))
            self._fresh = True
            self.members.leave(now)
            self._tell_at_once(now)

    @property
    def quiet(self) -> bool:
        """Whether everything has been said often enough."""
        return not self._news or self.members.living == 0

    def _hear(self, said: Message, data: bytes, sender: Endpoint, now: float) -> None:
        match said:
            case Ping():
                if said.node in ("", self._me.name):
                    self._answer(sender, Ack(said.seq_no))
                    self._contradict(said.source_node, sender)
            case IndirectPing():
                self._errands.run(said, sender, now)
            case Ack():
                self._questions.answer(said.seq_no, now)
            case Nack():
                self._questions.deny(said.seq_no, now)
            case _:
                self._learn(said, now, data, sender)

    def _learn(
        self,
        said: Alive | Suspect | Dead,
        now: float,
        data: bytes | None = None,
        sender: Endpoint | None = None,
        second_hand: bool = False,
        passed_on: bool = True,
    ) -> None:
        """Something about a member; ``data`` is the message as it came, if it did."""
        match said:
            case Alive():
                verdict = self.members.alive(said, now)
                if verdict is Verdict.NEWS and said.node in self._missed:
                    # Perhaps this node was the one that was cut off, and has missed more than that.
                    self._missed.discard(said.node)
                    self.syncs.append(said.endpoint)
            case Suspect():
                verdict = self.members.suspect(said)
            case Dead():
                verdict = self.members.dead(said, now)
        if verdict is Verdict.NEWS and passed_on:
            # What one node knows, others know: it is repeated less, and after everything else.
            told = self._retell - timing.RETELL if second_hand else 0
            self._news.add(said.node, data or encode(said), told)
            self._fresh = True
        elif verdict is Verdict.FALSE and self._me.state is State.ALIVE:
            self._me.incarnation = said.incarnation + 1
            objection = self._announce()
            if sender is not None:
                self._send(sender, objection)

    def _announce(self) -> Alive:
        host, port = self._me.endpoint
        said = Alive(self._me.incarnation, self._me.name, octets(host), port, vsn=raw(VERSIONS))
        self._news.add(said.node, encode(said))
        self._fresh = True
        return said

    def _contradict(self, name: str, sender: Endpoint) -> None:
        """A dead member that speaks is told what is said of it, so that it can object."""
        member = self.members.get(name)
        if member is not None and member.state is State.DEAD:
            self._send(sender, Dead(member.incarnation, name, self._me.name))

    def _look_around(self, now: float) -> None:
        if now >= self._settle_at:
            self._settled = True
        if now >= self._knock_at:
            self._knock_at = now + (timing.KNOCK if self._settled else timing.TICK)
            for name, endpoint in self._absent(timing.KNOCKS):
                self._knock(name, endpoint, now)
        if now >= self._sync_at:
            doublings = math.ceil(math.log2(max(1.0, self.members.living / 32)))
            self._sync_at = now + timing.SYNC * (1 + doublings) * (0.75 + self._random.random() / 2)
            self.syncs += [member.endpoint for member in self.members.some(1)]
            self.syncs += [endpoint for _, endpoint in self._absent(1)]  # knocks may not get through
        if now >= self._forget_at:
            self._forget_at = now + timing.FORGET / 4
            self.members.forget(self._peers or (), now)
            self._missed = {name for name in self._missed if self.members.get(name)}

    def _absent(self, count: int) -> list[tuple[str, Endpoint]]:
        """Some of the nodes that exist and have not been heard of, or died."""
        absent = [peer for peer in (self._peers or {}).items() if not self.members.heard_of(peer[0])]
        return self._random.sample(absent, min(len(absent), count))

    def _knock(self, name: str, endpoint: Endpoint, now: float) -> None:
        def answered(now: float) -> None:
            if not self.members.heard_of(name):
                self._contradict(name, endpoint)
                self.syncs.append(endpoint)

        self._send(endpoint, Ping(self._questions.ask(now, answered), name, self._me.name))

    def _send(self, receiver: Endpoint, said: Message) -> None:
        self.packets.append((receiver, encode(said)))

    def _call(self, receiver: Endpoint, said: Message) -> None:
        assert isinstance(said, Ping)
        self.calls.append((receiver, said))

    def _answer(self, receiver: Endpoint, said: Message) -> None:
        """With what there is to tell besides: whoever has just asked is there to hear it."""
        data = encode(said)
        self.packets.append((receiver, pack([data, *self._take(SIZE - 2 - cost(data))])))

    def _take(self, room: int) -> list[bytes]:
        return self._news.take(room, self._retell)

    @property
    def _retell(self) -> int:
        """How often each piece of news is told."""
        return timing.RETELL * (2 + math.ceil(math.log10(self.members.living + 1)))

    def _tell_at_once(self, now: float) -> None:
        if self._fresh and now >= self._told_at + timing.AT_ONCE:
            self._fresh = False
            self._tell(timing.FANOUT, now)

    def _tell(self, count: int, now: float) -> None:
        self._told_at = now
        for member in self.members.some(count) if self._news else ():
            messages = self._take(SIZE - 2)
            if not messages:
                break
            self.packets.append((member.endpoint, pack(messages)))


def _late(seconds: float) -> float:
    return seconds if seconds >= _LATE else 0.0
