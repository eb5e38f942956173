"""Nodes that gossip over a network in memory, in simulated time: with delays, losses, partitions, and event
loops that are held up. Packets are real ones; encryption is left out."""

from __future__ import annotations

import heapq
import random
from collections.abc import Callable
from dataclasses import dataclass, field

from agent.features.egress.memberlist import timing
from agent.features.egress.memberlist.gossip import Gossip
from agent.features.egress.memberlist.messages import Endpoint, Ping

_EPOCH = 1_800_000_000


@dataclass
class Node:
    gossip: Gossip
    endpoint: Endpoint
    waiting: list[Callable[[], None]] = field(default_factory=list)  # what comes while the loop is held up
    held_until: float = 0.0
    dead: bool = False
    away: bool = False  # nobody listens, and the machine says so
    frozen: bool = False  # held up with its kernel, as a virtual machine that is moved
    deaf: bool = False  # nothing comes in, not even from itself, but answers over TCP
    alive: frozenset[str] = frozenset()  # as of its last step
    lists: list[frozenset[str]] = field(default_factory=list)  # that it has ever had, without empty ones
    lost: list[tuple[float, str]] = field(default_factory=list)  # whom it took off its list, and when
    resting: bool = False  # until the next pings, or the end of the calm
    ticks: int = 0
    sent: int = 0
    octets: int = 0


class Network:
    def __init__(
        self, seed: int = 0, delay: tuple[float, float] = (0.0002, 0.001), loss: float = 0.0
    ) -> None:
        self.now = 0.0
        self.delay = delay
        self.loss = loss
        self.nodes: dict[str, Node] = {}
        self.random = random.Random(seed)
        self._changes = 0  # of any node's list
        self._apart: dict[str, int] = {}  # which side of a partition a node is on
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._count = 0

    def at(self, when: float, what: Callable[[], None]) -> None:
        self._count += 1
        heapq.heappush(self._events, (when, self._count, what))

    def start(self, *names: str, subnet: int = 0, timeout: float = timing.DEAD) -> None:
        """Nodes that know of one another as the Kubernetes API tells it."""
        periods = timing.Periods.for_timeout(timeout)
        for name in names:
            number = int(name.rsplit("-", 1)[1])
            endpoint = (f"10.{subnet}.{number // 250}.{number % 250 + 1}", 10351)
            choice = random.Random(self.random.random())
            before = self.nodes[name].alive if name in self.nodes else ()
            gossip = Gossip(name, endpoint, _EPOCH + int(self.now), self.now, choice, before, periods)
            self.nodes[name] = Node(gossip, endpoint)
        everybody = {name: node.endpoint for name, node in self.nodes.items()}
        for name, node in self.nodes.items():
            known = {other: at for other, at in everybody.items() if other != name}
            node.gossip.set_peers(known, self.now)
        for name in names:
            self.at(
                self.now + self.random.random() * timing.TICK, lambda node=self.nodes[name]: self._tick(node)
            )

    def _tick(self, node: Node) -> None:
        def step() -> None:
            node.gossip.tick(self.now)
            ticks = node.ticks = node.ticks + 1
            node.resting = node.gossip.calm
            pause = node.gossip.rest if node.resting else timing.TICK
            self.at(self.now + pause, lambda: self._tick(node) if node.ticks == ticks else None)

        self._do(node, step)

    def _do(self, node: Node, step: Callable[[], None]) -> None:
        """A step of the node's event loop: now, or once it is not held up any more."""
        if node.dead or node.away:
            return
        if self.now < node.held_until:
            node.waiting.append(step)
            return
        step()
        if node.resting and not node.gossip.calm:
            self._tick(node)
        packets, node.gossip.packets = node.gossip.packets, []
        for receiver, packet in packets:
            node.sent += 1
            node.octets += len(packet) + 29 + 28
            self._carry(
                node, receiver, lambda other, p=packet: other.gossip.receive(p, node.endpoint, self.now)
            )
        calls, node.gossip.calls = node.gossip.calls, []
        for receiver, ping in calls:
            self._carry(node, receiver, lambda _, p=ping: self._answer_call(node, p), reliable=True)
            self._knock(node, receiver, ping)
        syncs, node.gossip.syncs = node.gossip.syncs, []
        for receiver in syncs:
            self._carry(node, receiver, lambda other: self._exchange(node, other), reliable=True)
        if (alive := node.gossip.alive) != node.alive:
            node.lost += [(self.now, name) for name in node.alive - alive]
            node.alive = alive
            node.lists += [alive] if alive else []
            self._changes += 1

    def _knock(self, node: Node, receiver: Endpoint, ping: Ping) -> None:
        """The kernel answers calls, whatever the agent does: once if nobody listens, else until somebody has
        answered."""
        other = self._by_endpoint(receiver)
        if other is None or other.dead or other.deaf or other.frozen or self._side(node) != self._side(other):
            return
        step = self.random.uniform(*self.delay)
        while step < max(timing.PING, 0 if other.away else other.held_until - self.now):
            self.at(self.now + step, lambda: self._do(node, lambda: node.gossip.reached(ping, self.now)))
            step += timing.PING

    def _answer_call(self, node: Node, ping: Ping) -> None:
        self.at(self.now, lambda: self._do(node, lambda: node.gossip.answered(ping, self.now)))

    def _exchange(self, one: Node, other: Node) -> None:
        for receiver, entries in (
            (one, other.gossip.members.entries()),
            (other, one.gossip.members.entries()),
        ):

            def merge(receiver: Node = receiver, entries: list = entries) -> None:
                receiver.gossip.merge(entries, self.now)
                receiver.gossip.joined()

            self.at(self.now, lambda receiver=receiver, merge=merge: self._do(receiver, merge))

    def _carry(
        self, sender: Node, receiver: Endpoint, what: Callable[[Node], None], reliable: bool = False
    ) -> None:
        if not reliable and self.random.random() < self.loss:
            return
        node = self._by_endpoint(receiver)
        if node is None or node.deaf or self._side(sender) != self._side(node):
            return
        when = self.now + self.random.uniform(*self.delay)
        self.at(when, lambda: self._do(node, lambda: what(node)))

    def _by_endpoint(self, endpoint: Endpoint) -> Node | None:
        octets = endpoint[0].split(".")
        node = self.nodes.get(f"node-{int(octets[2]) * 250 + int(octets[3]) - 1}")
        return node if node and node.endpoint == endpoint else None

    def _side(self, node: Node) -> int:
        return self._apart.get(node.gossip.members.me.name, 0)

    def kill(self, *names: str) -> None:
        for name in names:
            self.nodes[name].dead = True

    def end_agents(self, *names: str) -> None:
        """Their machines stay. ``start`` them again."""
        for name in names:
            self.nodes[name].away = True

    def leave(self, name: str) -> None:
        node = self.nodes[name]
        self._do(node, lambda: node.gossip.leave(self.now))

    def hold(self, name: str, seconds: float, frozen: bool = False) -> None:
        """The node's event loop does nothing for so long; then it does all that waits, in any order."""
        node = self.nodes[name]
        node.held_until, node.frozen = self.now + seconds, frozen

        def release() -> None:
            node.frozen = False
            waiting, node.waiting = node.waiting, []
            self.random.shuffle(waiting)
            for step in waiting:
                self._do(node, step)

        self.at(node.held_until, release)

    def divide(self, *names: str) -> None:
        """These do not reach the others any more. Without names: everybody reaches everybody."""
        self._apart = dict.fromkeys(names, 1)

    def run(self, seconds: float, until: Callable[[], bool] | None = None) -> float:
        """How many of ``seconds`` it took until the condition, which is about the lists, was true."""
        began, seen = self.now, -1
        while self._events and self._events[0][0] <= began + seconds:
            if until is not None and seen != self._changes:
                seen = self._changes
                if until():
                    return self.now - began
            self.now, _, what = heapq.heappop(self._events)
            what()
        if until is not None and until():
            return self.now - began
        self.now = began + seconds
        assert until is None, f"not within {seconds:g} s"
        return seconds

    def agree(self, *names: str) -> bool:
        """Whether each of these has exactly these on its list; without names: all that live."""
        wanted = frozenset(names or (name for name, node in self.nodes.items() if not node.dead))
        return all(self.nodes[name].alive == wanted for name in wanted)
