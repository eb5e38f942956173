"""Pings on behalf of others, who get no answer themselves."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from agent.memberlist import timing
from agent.memberlist.messages import Ack, Endpoint, IndirectPing, Message, Nack, Ping, endpoint
from agent.memberlist.questions import Questions

_MOST = 1000

Send = Callable[[Endpoint, Message], None]


class _Errand(msgspec.Struct):
    number: int
    due: float
    sender: Endpoint
    request: int


class Errands:
    def __init__(self, name: str, questions: Questions, send: Send) -> None:
        self._name = name
        self._questions = questions
        self._send = send
        self._open: list[_Errand] = []

    @property
    def calm(self) -> bool:
        return not self._open

    def run(self, request: IndirectPing, sender: Endpoint, now: float) -> None:
        """Raises Malformed for an address that is none."""
        target = endpoint(request.target, request.port)
        number = self._questions.ask(now, lambda _: self._send(sender, Ack(request.seq_no)))
        self._send(target, Ping(number, request.node, self._name))
        if request.nack and len(self._open) < _MOST:
            self._open.append(_Errand(number, now + timing.HELP, sender, request.seq_no))

    def tick(self, now: float, held_up: float) -> None:
        """Says so where no answer came. What came while this node was held up is still to be read."""
        for errand in self._open:
            errand.due += held_up
        while self._open and self._open[0].due <= now:
            errand = self._open.pop(0)
            if self._questions.waits(errand.number):
                self._send(errand.sender, Nack(errand.request))
