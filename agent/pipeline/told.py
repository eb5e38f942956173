"""Rules whose packets the agent is told about, by the conjunction id that comes with a packet."""

from __future__ import annotations

import time
from collections import deque
from dataclasses import dataclass

from agent.model import PolicyRule

GRACE = 5.0  # seconds after its end in which packets of a rule may still be on their way


@dataclass(frozen=True, slots=True)
class ToldRule:
    """What people are told of a rule."""

    policy: str
    name: str
    priority: int  # of its flows
    label: str
    id: str = ""

    @classmethod
    def of(cls, rule: PolicyRule, priority: int) -> ToldRule:
        return cls(str(rule.policy), _in_a_line(rule.name), priority, _in_a_line(rule.log_label), rule.id)


def _in_a_line(text: str) -> str:
    """Users choose names and labels, and must not write lines of their own into the audit log."""
    return text if text.isprintable() else text.encode("unicode_escape").decode()


class ToldRules:
    """A rule that has ended is known for a moment more, unless its id has passed to another one."""

    def __init__(self) -> None:
        self._rules: dict[int, ToldRule] = {}
        self._ended: deque[tuple[float, int, ToldRule]] = deque()

    def __len__(self) -> int:
        return len(self._rules)

    def put(self, number: int, rule: ToldRule) -> None:
        self._rules[number] = rule

    def end(self, number: int) -> None:
        now = time.monotonic()
        while self._ended and self._ended[0][0] < now - GRACE:
            _, old, rule = self._ended.popleft()
            if self._rules.get(old) is rule:
                del self._rules[old]
        if number in self._rules:
            self._ended.append((now, number, self._rules[number]))

    def get(self, number: int) -> ToldRule | None:
        return self._rules.get(number)
