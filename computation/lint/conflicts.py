"""Find policies with the same tier and priority that disagree about a connection."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from itertools import groupby

from computation.lint.findings import SECTIONS, Check, Finding, effect, policy_key, rule_path, rule_text
from computation.querying import Source
from computation.reachability import describing
from computation.reachability.model import Model
from computation.reachability.peermaps import EMPTY, PeerMap, indexes
from computation.reachability.rules import INGRESS, Rule, Rules

_Conflict = tuple[Rule, Rule, PeerMap]


def conflicts(model: Model) -> Iterator[Finding]:
    """Yield one finding for each pair of policies."""
    reported = set()
    for subject in range(len(model.classes)):
        for direction in SECTIONS:
            for rule, other, both in _conflicts(model, subject, direction):
                if (rule.policy, other.policy) in reported:
                    continue
                reported.add((rule.policy, other.policy))
                peer = next(indexes(both.peers))
                ends = (peer, subject) if direction == INGRESS else (subject, peer)
                pair = " → ".join(str(model.classes[each][0]) for each in ends)
                traffic = describing.text(describing.example(both[peer]))
                text = (
                    f"{rule_text(rule, rule.policy)} and {rule_text(other, rule.policy)} have the same "
                    f"tier and priority, and both match {pair} on {traffic}: "
                    "give the policies different priorities"
                )
                related = (policy_key(other.policy),)
                yield Finding(
                    Check.PRIORITY_CONFLICT, policy_key(rule.policy), rule_path(rule), text, related=related
                )


def _conflicts(model: Model, subject: int, direction: str) -> Iterator[_Conflict]:
    rules = model.rules(subject, direction)
    decided: dict[Rule | None, PeerMap] = {}
    for _, level in groupby((*rules.first, *rules.baseline), key=lambda rule: rule.place[:2]):
        tied = list(level)
        if len({rule.policy for rule in tied}) > 1 and len(set(map(effect, tied))) > 1:
            for rule, taken, _ in () if decided else model.decisions(subject, direction, rules):
                decided[rule] = decided.get(rule, EMPTY) | taken
            policies: dict[Source, list[Rule]] = defaultdict(list)
            reaching = EMPTY
            for rule in tied:
                policies[rule.policy].append(rule)
                reaching |= decided.get(rule, EMPTY)
            yield from _disagreements(
                (rule, taken)
                for _, own in sorted(policies.items())
                for rule, taken, _ in model.decisions(subject, direction, Rules(tuple(own), (), ()), reaching)
                if rule and taken
            )


def _disagreements(verdicts: Iterator[tuple[Rule, PeerMap]]) -> Iterator[_Conflict]:
    """Compare the connections that each rule would take if its policy came first."""
    seen: list[tuple[Rule, PeerMap]] = []
    by_effect: dict[object, PeerMap] = {}
    for rule, taken in verdicts:
        own = effect(rule)
        if any(key != own and taken & each for key, each in by_effect.items()):
            yield from (
                (rule, other, both) for other, each in seen if effect(other) != own and (both := taken & each)
            )
        seen.append((rule, taken))
        by_effect[own] = by_effect.get(own, EMPTY) | taken
