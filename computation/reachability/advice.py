"""Add to an explanation why each rule does not match, and what change would allow the connection."""

from __future__ import annotations

from collections.abc import Generator, Iterator, Mapping
from typing import Final, NamedTuple

from apis.labels import Selector
from computation.evaluation import BASELINE
from computation.namespaces import LabelSet
from computation.reachability import words
from computation.reachability.ends import Traffic, numbered
from computation.reachability.explaining import OTHER_PEER, OTHER_TRAFFIC, Direction
from computation.reachability.peers import PeerGroup, PeerSelector, describe, label_text, listed
from computation.reachability.review import Object
from computation.reachability.rules import INGRESS, Rule

MAX_RULES: Final = 100  # the last ones of a direction get details
MAX_COMPARED: Final = 100  # peers of a rule
_NAME_LABELS: Final = ("app.kubernetes.io/name", "app", "k8s-app", "run")


class Peer(NamedTuple):
    """The other side of the connection. ``labels`` is None if it has none or the reader may not see them."""

    text: str
    kind: str = ""
    labels: LabelSet | None = None


class Advisor(NamedTuple):
    """Advises on one direction. Its texts depend only on its fields and on the visible rules.

    ``traffic`` is None if the port is hidden. With ``namespace``, only that Namespace's rules are visible.
    """

    groups: Mapping[str, PeerGroup]
    peer: Peer
    traffic: Traffic | None
    namespace: str = ""

    def annotate(self, status: Object, found: Direction) -> Generator[None, None, None]:
        """Add ``matches``, ``mismatch`` and ``remedy`` to a direction's status, yielding periodically."""
        visible = [each for each in found.looks if self._is_visible(each.rule)]
        entries = status.get("rules", [])
        for entry, (rule, answer) in zip(entries[-MAX_RULES:], visible[-MAX_RULES:], strict=True):
            if rule.action is None:
                continue
            entry["matches"] = describe(rule, self.groups)
            if answer in (OTHER_PEER, OTHER_TRAFFIC):
                entry["mismatch"] = ", and ".join(self._mismatches(rule, answer))
            yield
        if found.allowed is False and (found.decisive or found.isolating):
            status["remedy"] = self._remedy(found)

    def _is_visible(self, rule: Rule) -> bool:
        return self.namespace in ("", rule.policy.namespace)

    @property
    def _port(self) -> str:
        if self.traffic is None:
            return "the destination's target port"
        return " ".join(str(part) for part in self.traffic if part)

    def _mismatches(self, rule: Rule, answer: str) -> Iterator[str]:
        if answer == OTHER_PEER:
            groups = [self.groups[name] for name in rule.groups[:MAX_COMPARED] if name in self.groups]
            differences = (self._differences(each) for group in groups for each in group.selectors)
            nearest = min(filter(None, differences), key=len, default=["is not among them"])
            yield f"{self.peer.text} {listed(nearest, ' and ')}"
        if answer == OTHER_TRAFFIC or self._excludes_port(rule):
            yield f"the connection uses {self._port if self.traffic else 'another target port'}"

    def _excludes_port(self, rule: Rule) -> bool:
        if self.traffic is None or not rule.ports:
            return False
        return all(
            not isinstance(each.port, str) and numbered(each, self.traffic) is False for each in rule.ports
        )

    def _differences(self, selector: PeerSelector) -> list[str]:
        if self.peer.labels is None or selector.kind != self.peer.kind:
            return []
        home = self.peer.labels.namespace
        found = [f"has {each}" for each in _unmatched(selector.labels, self.peer.labels.labels)]
        if selector.namespace not in ("", home.name):
            found.append(f"is in Namespace {home.name}")
        labels = _unmatched(selector.namespaces, home.labels or {})
        return found + [f"is in a Namespace with {each}" for each in labels]

    def _remedy(self, found: Direction) -> str:
        connection = f"{self._workload} on {self._port}"
        if (rule := found.decisive) is not None:
            if (rule.tier or 0) >= BASELINE:
                return f"allow {connection} in a NetworkPolicy, which overrides the baseline tier"
            if not self._is_visible(rule):
                return f"ask a cluster administrator for an exception in {words.policy(rule.policy)}"
            return f"allow {connection} in a rule before {words.rule(rule)} of {words.policy(rule.policy)}"
        for rule, answer in found.looks:
            if rule.tier is None and answer == OTHER_TRAFFIC:
                return f"add {self._port} to the ports of {words.rule(rule)} of {words.policy(rule.policy)}"
        rule = max(found.isolating, key=lambda each: each.action is not None)
        section = "ingress" if rule.direction == INGRESS else "egress"
        remark = "" if rule.action else ", which has none"
        return f"add an {section} rule for {connection} to {words.policy(rule.policy)}{remark}"

    @property
    def _workload(self) -> str:
        """The peer as a new rule would select it."""
        if self.peer.kind == "Pod" and (pods := self.peer.labels) is not None:
            for key in _NAME_LABELS:
                if key in pods.labels:
                    return f"Pods with {key}={pods.labels[key]} in Namespace {pods.namespace.name}"
        return self.peer.text


def _unmatched(selector: Selector, labels: Mapping[str, str]) -> list[str]:
    """Return the actual state of each label that fails the selector."""
    keys = dict.fromkeys(each.key for each in selector.requirements if not each.matches(labels))
    return [label_text(f"{key}={labels[key]}" if key in labels else f"no label {key}") for key in keys]
