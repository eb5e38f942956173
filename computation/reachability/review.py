"""Convert an explanation to the status of a ConnectionReview."""

from __future__ import annotations

from typing import Any

from computation.querying import Source
from computation.reachability import words
from computation.reachability.explaining import Direction
from computation.reachability.rules import Rule

Object = dict[str, Any]

ALLOWED, DENIED, UNKNOWN = (words.VERDICTS[each] for each in (True, False, None))


def verdict(egress: Object, ingress: Object) -> str:
    verdicts = (egress["verdict"], ingress["verdict"])
    return next((each for each in (DENIED, UNKNOWN) if each in verdicts), ALLOWED)


def described(found: Direction, who: str) -> Object:
    """Return the status fields for one direction. ``who`` names the endpoint in messages."""
    answer: Object = {"verdict": words.VERDICTS[found.allowed], "reason": words.reason(found, who)}
    if dropped := words.drop_reason(found):
        answer["dropReason"] = dropped.value
    if found.looks:
        answer["rules"] = [{**_rule(look.rule), "answer": look.answer} for look in found.looks]
    if found.decisive is not None:
        answer["decisive"] = _rule(found.decisive)
    if found.isolating:
        answer["isolating"] = [_reference(rule.policy) for rule in found.isolating]
    return answer


def _reference(policy: Source) -> Object:
    return {name: value for name, value in policy._asdict().items() if value}


def _rule(rule: Rule) -> Object:
    name = words.rule(rule) if rule.action else "(isolation)"  # the policy has no rule in this direction
    found: Object = {"policy": _reference(rule.policy), "rule": name}
    if rule.tier is not None:
        found |= {"tierPriority": rule.tier, "priority": rule.priority}
    if rule.staged:
        found["staged"] = True
    if rule.action:
        found["action"] = rule.action
    return {**found, "layer7": True} if rule.layer7 else found
