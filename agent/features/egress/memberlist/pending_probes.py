"""Track outstanding pings by sequence number, with the callbacks for their replies."""

from __future__ import annotations

import random
from collections.abc import Callable

import msgspec

_KEEP = 3.0  # seconds for which a reply is accepted
_MOST = 10_000

Then = Callable[[float], None]  # called with the time of the answer


class _PendingProbe(msgspec.Struct, frozen=True):
    asked: float
    answered: Then
    denied: Then | None


class PendingProbes:
    def __init__(self, choice: random.Random) -> None:
        # Start at random, so that replies to the previous agent process do not match.
        self._number = choice.randrange(1 << 32)
        self._open: dict[int, _PendingProbe] = {}

    def ask(self, now: float, answered: Then, denied: Then | None = None) -> int:
        """Register a ping and return its sequence number. An Ack calls ``answered``, a Nack ``denied``."""
        self._number = (self._number + 1) & 0xFFFFFFFF
        self._open[self._number] = _PendingProbe(now, answered, denied)
        if len(self._open) > _MOST:
            del self._open[next(iter(self._open))]
        return self._number

    def waits(self, number: int) -> bool:
        return number in self._open

    def answer(self, number: int, now: float) -> None:
        """Handle an Ack. It counts only once, so that a replay cannot keep a dead member alive."""
        question = self._open.pop(number, None)
        if question is not None:
            question.answered(now)

    def deny(self, number: int, now: float) -> None:
        question = self._open.get(number)
        if question is not None and question.denied is not None:
            question.denied(now)

    def forget(self, now: float) -> None:
        for number, question in list(self._open.items()):
            if now - question.asked < _KEEP:
                break
            del self._open[number]
