"""What the rules of one direction say about connections with many others at once.

Each end is asked about by itself: the rules of the source about what goes out, those of the destination about
what comes in. A connection passes where both let it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from computation.reachability.ends import NOBODY, End, Ends, Match, Traffic, numbered
from computation.reachability.rules import EGRESS, Rule, Rules

Asked = Callable[[Rule, Match, Match], None]
"""Told of each rule that was asked: whom its peers fit, and whom the rule as a whole fits."""


def _untold(rule: Rule, peers: Match, whole: Match) -> None:
    """For callers that only want the answer."""


class Outcome(NamedTuple):
    """With whom connections may pass and may be stopped. Who is in both sets: that is not known."""

    passes: int
    stops: int


def decide(
    rules: Rules, traffic: Traffic, subject: End, others: Ends, whom: int, asked: Asked = _untold
) -> Outcome:
    """About connections between the subject, to which the rules apply, and ``whom`` of the others.

    Rules are asked until everybody is decided.
    """
    passes, stops, onward = _in_order(rules.first, traffic, subject, others, whom, asked)
    if onward and rules.kubernetes:
        found, open_ = NOBODY, onward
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
    rules: Iterable[Rule], traffic: Traffic, subject: End, others: Ends, whom: int, asked: Asked
) -> tuple[int, int, int]:
    """For whom the first rule that fits may allow, may deny, and may leave it to the next stage."""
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


def fits(rule: Rule, traffic: Traffic, subject: End, others: Ends, asked: Asked = _untold) -> Match:
    """With whom connections of the subject are the rule's affair.

    A port's name means what the destination calls so. On egress only pods that the rule selects have names
    for ports: an address has none.
    """
    selected = others.selected(rule)
    located = others.located(rule)
    peers = Match(selected, selected) | located
    if not rule.ports:
        asked(rule, peers, peers)
        return peers
    by_number = by_name = NOBODY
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
