"""Find policies with the same tier and priority that disagree about a connection."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from itertools import groupby

from computation.lint.findings import SECTIONS, Check, Finding, effect, policy_key, rule_path, rule_text
from computation.querying import Source
from computation.reachability import describing
from computation.reachability.dimensions import ADDRESSES
from computation.reachability.members import OTHER_ADDRESSES, in_words
from computation.reachability.model import Model
from computation.reachability.peermaps import EMPTY, PeerMap, indexes
from computation.reachability.rules import INGRESS, Rule, Rules

_Conflict = tuple[Rule, Rule, PeerMap]


def conflicts(model: Model) -> list[Finding]:
    """Return one finding for each pair of policies."""
    found: dict[tuple[Source, Source], Finding] = {}
    for subject in range(len(model.classes)):
        for direction in SECTIONS:
            for rule, other, both in _conflicts(model, subject, direction):
                pair = rule.policy, other.policy
                if pair not in found or found[pair].is_note:
                    found[pair] = _finding(model, subject, rule, other, both)
    return list(found.values())


def _finding(model: Model, subject: int, rule: Rule, other: Rule, both: PeerMap) -> Finding:
    """Describe a conflict. It is a note if it depends on an address that manifests do not show."""
    certain = both.among(1 << model.class_of[OTHER_ADDRESSES]) or PeerMap(
        (each.for_all(lambda dimension: dimension in ADDRESSES.values()), peers) for each, peers in both
    )
    shown = certain or both
    peer = next(indexes(shown.peers & ~(1 << subject)), subject)
    ends = (peer, subject) if rule.direction == INGRESS else (subject, peer)
    text = (
        f"{rule_text(rule, rule.policy)} and {rule_text(other, rule.policy)} have the same tier and "
        f"priority, and both match {' → '.join(in_words(model.classes[each][0], one=True) for each in ends)} "
        f"on {describing.text(describing.example(shown[peer]))}: give the policies different priorities"
    )
    key, related = policy_key(rule.policy), (policy_key(other.policy),)
    return Finding(Check.PRIORITY_CONFLICT, key, rule_path(rule), text, not certain, related)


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
