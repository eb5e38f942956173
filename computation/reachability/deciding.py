"""Evaluate one direction's rules against many peers at once.

The source's rules decide egress and the destination's decide ingress. A connection needs both to allow it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from computation.reachability.ends import NO_MATCH, End, Ends, Match, Traffic, numbered
from computation.reachability.rules import EGRESS, Rule, Rules

RuleObserver = Callable[[Rule, Match, Match], None]
"""A callback for each evaluated rule, with its matches by peer alone and by both peer and port."""


def _ignore_rule(rule: Rule, peers: Match, whole: Match) -> None:
    """A no-op observer, for callers that need only the verdict."""


class Outcome(NamedTuple):
    """Bit sets of the possibly allowed and possibly denied peers. A peer in both has an unknown verdict."""

    passes: int
    stops: int


def decide(
    rules: Rules, traffic: Traffic, subject: End, others: Ends, whom: int, asked: RuleObserver = _ignore_rule
) -> Outcome:
    """Return which peers the rules of ``subject`` allow and deny. ``whom`` is a bit set of the peers to
    check.
    """
    passes, stops, onward = _in_order(rules.first, traffic, subject, others, whom, asked)
    if onward and rules.kubernetes:
        found, open_ = NO_MATCH, onward
        for rule in rules.kubernetes:
            match = fits(rule, traffic, subject, others, asked)
            found |= match
            open_ &= ~match.sure
            if not open_:
                break
        return Outcome(passes | onward & found.possible, stops | open_)
    if onward:
        last = _in_order(rules.baseline, traffic, subject, others, onward, asked)
        return Outcome(passes | last[0] | last[2], stops | last[1])
    return Outcome(passes, stops)


def _in_order(
    rules: Iterable[Rule], traffic: Traffic, subject: End, others: Ends, whom: int, asked: RuleObserver
) -> tuple[int, int, int]:
    """Return the peers that the first matching rule may allow, may deny, and may pass to the next stage."""
    passes = stops = onward = 0
    for rule in rules:
        if not whom:
            break
        match = fits(rule, traffic, subject, others, asked)
        met = whom & match.possible
        if rule.action == "Allow" and (not rule.layer7 or traffic.protocol == "TCP"):
            passes |= met
        elif rule.action == "Pass":
            onward |= met
        else:
            stops |= met
        whom &= ~match.sure
    return passes, stops, onward | whom


def fits(
    rule: Rule, traffic: Traffic, subject: End, others: Ends, asked: RuleObserver = _ignore_rule
) -> Match:
    """Return the peers whose connections with the subject match the rule.

    The destination resolves a named port. On egress that works only for selected Pods, not for IP blocks.
    """
    selected = others.selected(rule)
    located = others.located(rule)
    peers = Match(selected, selected) | located
    if not rule.ports:
        asked(rule, peers, peers)
        return peers
    by_number = by_name = NO_MATCH
    for port in rule.ports:
        if not isinstance(port.port, str):
            by_number |= others.all(numbered(port, traffic))
        elif rule.direction == EGRESS:
            by_name |= others.named(port, traffic)
        else:
            own = Ends((subject,)).named(port, traffic)
            by_number |= others.all(bool(own.sure) or (None if own.possible else False))
    found = (Match(selected, selected) & (by_number | by_name)) | (located & by_number)
    asked(rule, peers, found)
    return found
