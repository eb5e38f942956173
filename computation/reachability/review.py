"""An explanation as the status of a ConnectionReview has it."""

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
    """What the policies of ``who`` say."""
    answer: Object = {"verdict": words.VERDICTS[found.allowed], "reason": words.reason(found, who)}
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
    found: Object = {"policy": _reference(rule.policy), "rule": words.rule(rule)}
    if rule.tier is not None:
        found |= {"tierPriority": rule.tier, "priority": rule.priority}
    if rule.staged:
        found["staged"] = True
    if rule.action:
        found["action"] = rule.action
    return {**found, "layer7": True} if rule.layer7 else found
