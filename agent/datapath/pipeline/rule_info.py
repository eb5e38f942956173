"""Look up the rule that caused a packet-in by the packet's conjunction ID."""

from __future__ import annotations

import time
from collections import deque
from dataclasses import dataclass

from agent.net.model import PolicyRule

GRACE = 5.0  # seconds for which a deleted rule's packet-ins may still arrive


@dataclass(frozen=True, slots=True)
class RuleInfo:
    """The details of a rule that appear in logs."""

    policy: str
    name: str
    priority: int  # of its flows
    label: str
    id: str = ""

    @classmethod
    def of(cls, rule: PolicyRule, priority: int) -> RuleInfo:
        return cls(
            str(rule.policy),
            _escape_unprintable(rule.name),
            priority,
            _escape_unprintable(rule.log_label),
            rule.id,
        )


def _escape_unprintable(text: str) -> str:
    """Escape non-printable characters, so that user-chosen text cannot inject audit log lines."""
    return text if text.isprintable() else text.encode("unicode_escape").decode()


class RuleInfoCache:
    """Rule details by conjunction ID. Deleted rules stay for a grace period, unless their ID is reused."""

    def __init__(self) -> None:
        self._rules: dict[int, RuleInfo] = {}
        self._ended: deque[tuple[float, int, RuleInfo]] = deque()

    def __len__(self) -> int:
        return len(self._rules)

    def put(self, number: int, rule: RuleInfo) -> None:
        self._rules[number] = rule

    def end(self, number: int) -> None:
        now = time.monotonic()
        while self._ended and self._ended[0][0] < now - GRACE:
            _, old, rule = self._ended.popleft()
            if self._rules.get(old) is rule:
                del self._rules[old]
        if number in self._rules:
            self._ended.append((now, number, self._rules[number]))

    def get(self, number: int) -> RuleInfo | None:
        return self._rules.get(number)
