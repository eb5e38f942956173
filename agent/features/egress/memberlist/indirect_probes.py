"""Ping a member on behalf of another member whose direct pings failed."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from agent.features.egress.memberlist import timing
from agent.features.egress.memberlist.messages import (
    Ack,
    Endpoint,
    IndirectPing,
    Message,
    Nack,
    Ping,
    endpoint,
)
from agent.features.egress.memberlist.pending_probes import PendingProbes

_MOST = 1000

Send = Callable[[Endpoint, Message], None]


class _IndirectProbe(msgspec.Struct):
    number: int
    due: float
    sender: Endpoint
    request: int


class IndirectProbes:
    def __init__(self, name: str, questions: PendingProbes, send: Send) -> None:
        self._name = name
        self._questions = questions
        self._send = send
        self._open: list[_IndirectProbe] = []

    @property
    def calm(self) -> bool:
        return not self._open

    def run(self, request: IndirectPing, sender: Endpoint, now: float) -> None:
        """Ping the requested target and relay its Ack. Raises Malformed for an invalid address."""
        target = endpoint(request.target, request.port)
        number = self._questions.ask(now, lambda _: self._send(sender, Ack(request.seq_no)))
        self._send(target, Ping(number, request.node, self._name))
        if request.nack and len(self._open) < _MOST:
            self._open.append(_IndirectProbe(number, now + timing.HELP, sender, request.seq_no))

    def tick(self, now: float, held_up: float) -> None:
        """Send a Nack for each expired probe. ``held_up``, this process's stall, extends the deadlines."""
        for errand in self._open:
            errand.due += held_up
        while self._open and self._open[0].due <= now:
            errand = self._open.pop(0)
            if self._questions.waits(errand.number):
                self._send(errand.sender, Nack(errand.request))
