"""Look up which Pod had an IP, or which rule had a conjunction ID, when a connection started.

A poll finds the connection seconds later, when the Pod may be gone or the ID reused.
"""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Iterable
from typing import Generic, NamedTuple, TypeVar

from agent.core.interfaces import InterfaceChange
from agent.net.model import Action, Address, Direction, PolicyRule
from apis.flow.record import PolicyType, RuleAction

Key = TypeVar("Key")
Value = TypeVar("Value")
Pod = tuple[str, str, str]  # namespace, name, UID

KEPT = 300.0  # seconds that an ended entry is retained
LINGER = 5.0  # and for which its flows may still be in the switch
DEPTH = 8  # past values per key

_TYPES = {
    "K8sNetworkPolicy": PolicyType.NETWORK_POLICY,
    "AntreaNetworkPolicy": PolicyType.ANTREA_NETWORK_POLICY,
    "AntreaClusterNetworkPolicy": PolicyType.ANTREA_CLUSTER_NETWORK_POLICY,
}


class History(Generic[Key, Value]):
    def __init__(self) -> None:
        self._spans: dict[Key, list[tuple[float, float, Value]]] = {}  # from, until; the newest first
        self._ended: deque[tuple[float, Key, object]] = deque()

    def begin(self, key: Key, value: Value, since: float) -> None:
        spans = self._spans.get(key, [])
        if not spans or spans[0][1:] != (math.inf, value):
            self._spans[key] = [(since, math.inf, value), *spans[: DEPTH - 1]]

    def end(self, key: Key, value: Value) -> None:
        now, spans = time.monotonic(), self._spans.get(key)
        if spans and spans[0][1:] == (math.inf, value):
            spans[0] = (spans[0][0], now + LINGER, value)
            self._ended.append((now, key, spans))
        while self._ended and self._ended[0][0] < now - KEPT:
            _, key, ended = self._ended.popleft()
            if self._spans.get(key) is ended:
                del self._spans[key]

    def at(self, key: Key, moment: float) -> Value | None:
        for since, until, value in self._spans.get(key, ()):
            if since <= moment:
                return value if moment <= until else None
        return None


class Pods(History[bytes, Pod]):
    """This node's pods, by address."""

    def follow(self, change: InterfaceChange) -> None:
        if change.old is not None:
            for ip in change.old.ips:
                self.end(ip.packed, (*change.old.key, change.old.pod_uid))
        if change.new is not None:
            for ip in change.new.ips:  # the first one may be older than this agent
                self.begin(
                    ip.packed,
                    (*change.new.key, change.new.pod_uid),
                    time.monotonic() if ip.packed in self._spans else -math.inf,
                )


class Decision(NamedTuple):
    """The policy rule that allowed or denied a connection, in flow record fields."""

    type: int = 0
    namespace: str = ""
    policy: str = ""
    rule: str = ""
    action: int = 0
    uid: str = ""

    @classmethod
    def of(cls, rule: PolicyRule) -> Decision:
        kind = _TYPES.get(rule.policy.type, PolicyType.CLUSTER_NETWORK_POLICY)
        action = RuleAction[(rule.action or Action.DROP).name]
        return cls(
            kind.value, rule.policy.namespace, rule.policy.name, rule.name, action.value, rule.policy.uid
        )


class Rules(History[int, Decision]):
    """The history of enforced rules by conjunction ID, and the policies that isolate Pods."""

    def __init__(self, inherited: Iterable[tuple[str, int]] = ()) -> None:
        """``inherited`` has the previous agent's rules and IDs, which older connections refer to."""
        super().__init__()
        self._inherited = dict(inherited)
        self._numbered: dict[str, tuple[int, Decision]] = {}
        self._isolating: dict[str, PolicyRule] = {}
        self._isolated: dict[tuple[Direction, Address], Decision] = {}

    def follow(self, rule_id: str, rule: PolicyRule | None, number: int | None) -> None:
        before = self._numbered.pop(rule_id, None)
        self._isolating.pop(rule_id, None)
        self._isolated.clear()
        if rule is not None and not rule.staged and rule.action is not Action.PASS:
            if rule.isolated:
                self._isolating[rule_id] = rule
            if number is not None:
                self._numbered[rule_id] = number, Decision.of(rule)
                inherited = self._inherited.pop(rule_id, None) == number
                self.begin(*self._numbered[rule_id], -math.inf if inherited else time.monotonic())
        if before is not None and before != self._numbered.get(rule_id):
            self.end(*before)

    def isolating(self, direction: Direction, pod: Address) -> Decision:
        """Return the one policy to report for a Pod's isolation: a default deny, else the first by name."""
        if (direction, pod) not in self._isolated:
            candidates = (
                (rule.action is not None, Decision.of(rule))
                for rule in self._isolating.values()
                if rule.direction is direction and pod in rule.isolated
            )
            _, first = min(candidates, default=(False, Decision(PolicyType.NETWORK_POLICY.value)))
            self._isolated[direction, pod] = first._replace(rule="")
        return self._isolated[direction, pod]
