"""Pings on their way: numbers that come back with the answers, and what an answer means."""

from __future__ import annotations

import random
from collections.abc import Callable

import msgspec

_KEEP = 3.0  # seconds for which an answer still means something
_MOST = 10_000

Then = Callable[[float], None]  # called with the time of the answer


class _Question(msgspec.Struct, frozen=True):
    asked: float
    answered: Then
    denied: Then | None


class Questions:
    def __init__(self, choice: random.Random) -> None:
        # Not from 0: answers to a predecessor under the same address are none to this process.
        self._number = choice.randrange(1 << 32)
        self._open: dict[int, _Question] = {}

    def ask(self, now: float, answered: Then, denied: Then | None = None) -> int:
        """The number to be sent along. ``denied``: somebody who was asked to try got no answer either."""
        self._number = (self._number + 1) & 0xFFFFFFFF
        self._open[self._number] = _Question(now, answered, denied)
        if len(self._open) > _MOST:
            del self._open[next(iter(self._open))]
        return self._number

    def waits(self, number: int) -> bool:
        return number in self._open

    def answer(self, number: int, now: float) -> None:
        """An answer counts once, so that nobody can make the dead speak by repeating it."""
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
