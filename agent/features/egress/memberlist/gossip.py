"""The gossip state machine, without I/O: it takes packets and the time, and yields packets and live members.

    receive ─▶ replies, indirect probes, member updates ─┬▶ members ─▶ alive
    tick ────▶ failure detector, pings to absent Nodes ──┘      └▶ broadcast queue ─▶ packets

The caller runs ``tick`` every ``timing.TICK``, or every ``timing.PING`` while ``calm``. After each call it
sends ``packets`` and performs ``syncs`` and ``calls``.
"""

from __future__ import annotations

import math
import random
from collections.abc import Collection, Iterable, Mapping

from agent.features.egress.memberlist import timing
from agent.features.egress.memberlist.broadcast_queue import BroadcastQueue
from agent.features.egress.memberlist.exchange import Entry
from agent.features.egress.memberlist.failure_detector import FailureDetector
from agent.features.egress.memberlist.indirect_probes import IndirectProbes
from agent.features.egress.memberlist.members import Member, Members, Verdict
from agent.features.egress.memberlist.messages import (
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
from agent.features.egress.memberlist.packets import SIZE, cost, pack, unpack
from agent.features.egress.memberlist.pending_probes import PendingProbes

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
        periods: timing.Periods = timing.DEFAULT_PERIODS,
    ) -> None:
        """Initialize this Node's gossip state. ``incarnation`` must exceed its earlier ones; Unix time does.

        ``before`` has the members that were alive before the restart, because all agents may be restarting at
        once.
        """
        self._random = choice or random.Random()
        self._me = Member(name, endpoint, incarnation, since=now, periods=periods)
        self.members = Members(self._me, self._random)
        self.packets: list[tuple[Endpoint, bytes]] = []
        self.syncs: list[Endpoint] = []  # peers for a full state exchange
        self.calls: list[tuple[Endpoint, Ping]] = []  # to be sent over TCP, because UDP brings no answer
        self._news = BroadcastQueue()
        self._questions = PendingProbes(self._random)
        self._watch = FailureDetector(self.members, self._questions, self._send, self._call)
        self._errands = IndirectProbes(name, self._questions, self._send)
        self._peers: dict[str, Endpoint] | None = None
        self._before = before
        self._missed: set[str] = set()  # members that this Node declared dead
        self._settled = False
        self._settle_at = math.inf
        self._fresh = False  # an update has not been sent yet
        self._broadcast_at = self._gossip_at = self._knock_at = self._forget_at = now
        self._sync_at = now + timing.SYNC * self._random.random()
        self._tick_at = self._wake_at = now
        self.urgent = True  # use fast failure detection
        self._announce()

    @property
    def alive(self) -> frozenset[str]:
        """The live members. Empty until joining has finished, or a starting Node would claim every IP."""
        if not self._settled or self._me.state is not State.ALIVE:
            return frozenset()
        return self.members.names()

    def set_peers(self, peers: Mapping[str, Endpoint], now: float) -> None:
        """Set the cluster's other Nodes. Those that are not alive are pinged periodically."""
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
        """Handle a packet. Raises Malformed, after applying the messages before the malformed part."""
        for data in unpack(packet):
            if data[:1] != bytes((Kind.USER,)):
                self._hear(decode(data), data, sender, now)
        self._broadcast_fresh(now)

    def merge(self, entries: Iterable[Entry], now: float) -> None:
        """Merge part of a peer's state. Call ``joined`` after the last part. Raises Malformed."""
        for entry in entries:
            said: Alive | Dead | Suspect
            match entry.state:
                case State.ALIVE:
                    said = Alive(entry.incarnation, entry.name, entry.addr, entry.port, entry.meta, entry.vsn)
                case State.LEFT:
                    said = Dead(entry.incarnation, entry.name, entry.name)
                case _ if self.members.lives(entry.name) and not self.members.is_confirmed_alive(entry.name):
                    said = Dead(entry.incarnation, entry.name)  # it was only presumed alive
                case _:  # a live member will refute this
                    said = Suspect(entry.incarnation, entry.name, self._me.name)
                    member = self.members.get(entry.name)
                    if member and member.state is State.ALIVE and member.incarnation <= entry.incarnation:
                        self._watch.doubt(member, now)
            self._learn(said, now, second_hand=True)
        self._broadcast_fresh(now)

    def joined(self) -> None:
        """Record that a peer's full state has been merged."""
        self._settled = True

    def answered(self, ping: Ping, now: float) -> None:
        """Record the reply to a TCP ping from ``calls``."""
        self._questions.answer(ping.seq_no, now)

    def reached(self, ping: Ping, now: float) -> None:
        """Record that a TCP ping reached the host, whether or not the agent replies."""
        self._watch.reached(ping.node, now)

    def tick(self, now: float) -> None:
        self._errands.tick(now, _late(now - self._wake_at))
        held_up = _late(now - self._tick_at)  # a long sleep does not count as silence either
        self._questions.forget(now)
        if self._me.state is State.ALIVE:
            for member, confirmed in self._watch.tick(now, held_up):
                said = Dead(member.incarnation, member.name, self._me.name)
                self._missed.add(member.name)
                # An isolated Node sees all others as dead, and must not spread that when it rejoins.
                self._learn(said, now, passed_on=confirmed)
                self._send(member.endpoint, said)  # a live member can refute it at once
            self._look_around(now)
        self._broadcast_fresh(now)
        if now >= self._gossip_at - timing.TICK / 2:
            self._gossip_at = now + timing.GOSSIP
            self._broadcast(timing.FANOUT - 1, now)
        self._tick_at = now + (timing.PING if self.calm else timing.TICK)
        self._wake_at = now + (self.rest if self.calm else timing.TICK)

    @property
    def rest(self) -> float:
        """Seconds between ticks while idle."""
        return timing.PING if self.urgent else timing.LEISURE

    @property
    def calm(self) -> bool:
        """Whether gossip is idle until the next regular pings. Any incoming message may change that."""
        return self._settled and not self._fresh and self._errands.calm and self._watch.calm

    def leave(self, now: float) -> None:
        """Broadcast that this Node is leaving. It keeps replying to pings."""
        if self._me.state is State.ALIVE:
            said = Dead(self._me.incarnation, self._me.name, self._me.name)
            self._news.add(said.node, encode(said))
            self._fresh = True
            self.members.leave(now)
            self._broadcast_fresh(now)

    @property
    def quiet(self) -> bool:
        """Whether there is nothing left to broadcast."""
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
        """Apply a member update, then rebroadcast or refute it. ``data`` is its received encoding, if any."""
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
            # Updates from a state exchange are widely known: send them last and less often.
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
        """Notify a sender that it is considered dead, so that it can refute that."""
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
            self.syncs += [endpoint for _, endpoint in self._absent(1)]  # UDP may be blocked
        if now >= self._forget_at:
            self._forget_at = now + timing.FORGET / 4
            self.members.forget(self._peers or (), now)
            self._missed = {name for name in self._missed if self.members.get(name)}

    def _absent(self, count: int) -> list[tuple[str, Endpoint]]:
        """Return up to ``count`` random Nodes that have not joined or are dead."""
        absent = [
            peer for peer in (self._peers or {}).items() if not self.members.is_confirmed_alive(peer[0])
        ]
        return self._random.sample(absent, min(len(absent), count))

    def _knock(self, name: str, endpoint: Endpoint, now: float) -> None:
        def answered(now: float) -> None:
            if not self.members.is_confirmed_alive(name):
                self._contradict(name, endpoint)
                self.syncs.append(endpoint)

        self._send(endpoint, Ping(self._questions.ask(now, answered), name, self._me.name))

    def _send(self, receiver: Endpoint, said: Message) -> None:
        self.packets.append((receiver, encode(said)))

    def _call(self, receiver: Endpoint, said: Message) -> None:
        assert isinstance(said, Ping)
        self.calls.append((receiver, said))

    def _answer(self, receiver: Endpoint, said: Message) -> None:
        """Send a reply with queued broadcasts piggybacked."""
        data = encode(said)
        self.packets.append((receiver, pack([data, *self._take(SIZE - 2 - cost(data))])))

    def _take(self, room: int) -> list[bytes]:
        return self._news.take(room, self._retell)

    @property
    def _retell(self) -> int:
        """How many times each update is transmitted."""
        return timing.RETELL * (2 + math.ceil(math.log10(self.members.living + 1)))

    def _broadcast_fresh(self, now: float) -> None:
        if self._fresh and now >= self._broadcast_at + timing.AT_ONCE:
            self._fresh = False
            self._broadcast(timing.FANOUT, now)

    def _broadcast(self, count: int, now: float) -> None:
        self._broadcast_at = now
        for member in self.members.some(count) if self._news else ():
            messages = self._take(SIZE - 2)
            if not messages:
                break
            self.packets.append((member.endpoint, pack(messages)))


def _late(seconds: float) -> float:
    return seconds if seconds >= _LATE else 0.0
