"""Find the policies and rules that other rules cover, for every Pod that they could ever select.

A reported policy or rule no longer counts as covering others, so it is safe to delete all of them together.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import cache
from typing import Final

from apis.kubernetes.networking import NetworkPolicy
from computation.lint import specs
from computation.lint.findings import (
    POLICY_TYPES,
    SECTIONS,
    Check,
    Finding,
    effect,
    policy_key,
    rule_path,
    rule_text,
)
from computation.lint.generic import GenericModels
from computation.querying import Source
from computation.reachability import words
from computation.reachability.model import Model
from computation.reachability.peermaps import EMPTY
from computation.reachability.peers import listed
from computation.reachability.rules import Rule, Rules
from computation.reachability.snapshot import ObjectKey, Snapshot

_FEW_RULES: Final = 8  # of one subject; comparing each pair of them is cheap


def without_effect(snapshot: Snapshot) -> Iterator[Finding]:
    """Yield the policies and sections from which no rule is computed."""
    for key, value in snapshot.objects.items():
        if key[0] is NetworkPolicy:
            for name in SECTIONS.values():
                if getattr(value.spec, name) and name.title() not in value.spec.policy_types:
                    text = f"spec.{name} is ignored: add {name.title()} to spec.policyTypes, or delete it"
                    yield Finding(Check.DEAD_RULE, key, ("spec", name), text)
        elif key[0] in POLICY_TYPES.values() and not (value.spec.ingress or value.spec.egress):
            text = "it has no rules, and this kind of policy does not isolate Pods: add a rule, or delete it"
            yield Finding(Check.REDUNDANT_POLICY, key, (), text)


class Coverage:
    """``conflicting`` has the policies whose verdicts depend on the order of equal priorities."""

    def __init__(self, snapshot: Snapshot, known: Model, conflicting: Collection[ObjectKey]) -> None:
        self._snapshot = snapshot
        self._conflicting = conflicting
        self._generic = GenericModels(snapshot, known)
        self._rules_of = cache(Model.rules)
        self._needed = cache(self._needed_rules)
        self._deleted: set[Rule] = set()

    def findings(self) -> Iterator[Finding]:
        policies: dict[Source, list[Rule]] = defaultdict(list)
        # Of two equal policies or rules, the one that is checked first is reported.
        for rule in sorted(dict.fromkeys(self._generic.model.state.all_rules()), key=_written, reverse=True):
            policies[rule.policy].append(rule)
        for source, rules in policies.items():
            yield from self._redundant_policy(source, rules)
        for rules in policies.values():
            expansions: dict[object, list[Rule]] = defaultdict(list)
            for rule in rules:
                if rule.action and rule not in self._deleted:
                    expansions[_written(rule)].append(rule)
            for each in expansions.values():
                yield from self._dead_rule(each)

    def _redundant_policy(self, source: Source, rules: list[Rule]) -> Iterator[Finding]:
        def replaces(other: Rule, rule: Rule) -> bool:
            if other.policy == source:
                return rule.tier is not None and other.position < rule.position
            return rule.tier is None or other.place[:2] <= rule.place[:2]

        key, others = policy_key(source), set[Source]()
        for rule in rules:
            covers = self._covers(rule, replaces) if rule.action else set()
            if covers is None or any(
                each.policy != source and effect(each) != effect(rule) for each in covers
            ):
                return
            others.update(each.policy for each in covers)
            for subject in self._subjects(rule) if rule.tier is None else ():
                if (isolating := self._isolating_instead(rule, subject, others)) is None:
                    return
                others.add(isolating)
        if others and key not in self._conflicting and self._is_complete(key):
            self._deleted.update(rules)
            names = listed(sorted(map(words.policy, others - {source})), " and ")
            text = f"it adds nothing to {names}: delete it, or narrow what covers it"
            yield Finding(Check.REDUNDANT_POLICY, key, (), text)

    def _isolating_instead(self, rule: Rule, subject: int, preferred: set[Source]) -> Source | None:
        """Return another policy that isolates the subject. Only a default deny replaces a default deny."""
        found = None
        for each in self._rules_of(self._generic.model, subject, rule.direction).kubernetes:
            if each.policy != rule.policy and each not in self._deleted and (rule.action or not each.action):
                if each.policy in preferred:
                    return each.policy
                found = found or each.policy
        return found

    def _dead_rule(self, expansion: list[Rule]) -> Iterator[Finding]:
        def precedes(other: Rule, rule: Rule) -> bool:
            if rule.tier is None:
                return other is not rule
            return (
                other.position < rule.position
                if other.policy == rule.policy
                else other.place[:2] < rule.place[:2]
            )

        covers: set[Rule] = set()
        for rule in expansion:
            if (found := self._covers(rule, precedes)) is None:
                return
            covers |= found
        key = policy_key(rule.policy)
        if not self._is_complete(key, rule):
            return
        self._deleted.update(expansion)
        names = listed(sorted({rule_text(each, rule.policy) for each in covers}), " and ")
        remedy = "delete it"
        if key in self._conflicting:  # deleting a rule moves the later ones, and so reorders the tie
            remedy = "resolve the policy's priority conflict, then delete it"
        elif rule.tier is None and rule_path(rule) == ("spec", "egress", 0):
            remedy = "delete it but list Egress in spec.policyTypes"
        moving_helps = rule.tier is not None and any(effect(each) != effect(rule) for each in covers)
        remedy += ", or move it ahead" if moving_helps else ", or narrow what covers it"
        text = f"{rule_text(rule, rule.policy)} is covered by {names}: {remedy}"
        yield Finding(Check.DEAD_RULE, key, rule_path(rule), text)

    def _is_complete(self, key: ObjectKey, rule: Rule | None = None) -> bool:
        """Return whether the model shows everything that a policy, or one of its rules, may match."""
        objects = self._snapshot.objects
        spec = objects[key].spec
        written = getattr(spec, SECTIONS[rule.direction])[rule.position] if rule else spec
        return key not in self._snapshot.malformed and not specs.is_incomplete(objects, key, written)

    def _subjects(self, rule: Rule) -> Iterable[int]:
        return (subject for group in rule.targets for subject in self._generic.subjects[group])

    def _covers(self, rule: Rule, counts: Callable[[Rule, Rule], bool]) -> set[Rule] | None:
        """Return the rules that ``counts`` accepts and that take all of a rule's connections, if any do."""
        found: set[Rule] = set()
        model = self._generic.model
        for subject in self._subjects(rule):
            rules = self._rules_of(model, subject, rule.direction)
            count = sum(map(len, rules))
            if count < 2 or (count > _FEW_RULES and rule in self._needed(subject, rule.direction)):
                return None
            covers = self._taking(model, subject, rule, counts)
            if covers and rule not in rules.first and not covers.isdisjoint(rules.first):
                covers = self._taking(self._generic.with_passes, subject, rule, counts)
            if covers is None:
                return None
            found |= covers
        return found or None

    def _taking(
        self, model: Model, subject: int, rule: Rule, counts: Callable[[Rule, Rule], bool]
    ) -> set[Rule] | None:
        def others(stage: Iterable[Rule]) -> list[Rule]:
            found = (each for each in stage if counts(each, rule) and each not in self._deleted)
            return sorted(found, key=lambda each: each.policy != rule.policy)

        rules = self._rules_of(model, subject, rule.direction)
        own = next((index for index, stage in enumerate(rules) if rule in stage), None)
        if own is None:  # Nodes do not enforce it
            return None
        # Baseline rules are a fallback for NetworkPolicies, so those do not count as covering them.
        stages = [tuple(each for each in rules.first if each not in self._deleted), (), ()]
        stages[own] = (*others(rules[own]), rule)
        found = set()
        for taker, taken, admits in model.decisions(
            subject, rule.direction, Rules(*stages), model.match(subject, rule)
        ):
            if taken and taker is rule:
                return None
            if taken and taker and (own == 0 or admits is not None):
                found.add(taker)
        return found

    def _needed_rules(self, subject: int, direction: str) -> set[Rule]:
        """Return the rules that decide some connection in either order of equal rules, in linear time."""
        model = self._generic.model
        rules = self._rules_of(model, subject, direction)
        found = set()
        for part in (rules._replace(baseline=()), rules._replace(kubernetes=()))[: 1 + bool(rules.baseline)]:
            backward = Rules(
                tuple(sorted(part.first, key=_reversed_ties, reverse=True)),
                part.kubernetes[::-1],
                tuple(sorted(part.baseline, key=_reversed_ties, reverse=True)),
            )
            forward = Rules(
                *(tuple(sorted(stage, key=lambda each: (each.place[:2], _written(each)))) for stage in part)
            )
            first = {rule: taken for rule, taken, _ in model.decisions(subject, direction, forward)}
            for rule, taken, _ in model.decisions(subject, direction, backward):
                if rule and taken & first.get(rule, EMPTY):
                    found.add(rule)
        return found


def _written(rule: Rule) -> tuple[Source, str, int]:
    return rule.policy, rule.direction, rule.position


def _reversed_ties(rule: Rule) -> tuple[int, float, Source, int]:
    return -(rule.tier or 0), -rule.priority, rule.policy, -rule.position
