"""Evaluate one endpoint's rules of one direction. This is the only place that knows their order.

Rules of different policies *tie* if they have the same tier, priority and position. Agents give them one
OpenFlow priority, so a connection that matches several of them may follow any one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import reduce
from itertools import groupby
from operator import attrgetter, or_
from typing import Final, NamedTuple

from computation.reachability import dimensions
from computation.reachability.ends import End
from computation.reachability.matching import applies
from computation.reachability.peermaps import EMPTY, PeerMap
from computation.reachability.rules import Rule, Rules
from computation.reachability.sets import ALL, NONE, ConnectionSet, Dimension, union

Matcher = Callable[[Rule, End], PeerMap]

_PRECEDENCE: Final = attrgetter("tier", "priority", "position")
# The effects of rules, as values of `dimensions.TIE`.
_DENY, _PASS, _ALLOW = "a rule that denies", "a Pass rule", "an Allow rule"


class Decision(NamedTuple):
    """The connections for which a rule is the first match. Those that are also in ``admits`` are allowed.

    ``admits`` is None if the rule passes them on to the next stage. Without a rule, they are the connections
    that isolation denies, or that are allowed by default.
    """

    rule: Rule | None
    connections: PeerMap
    admits: ConnectionSet | None


def decisions(
    rules: Rules, subject: End, match: Matcher, undecided: PeerMap, requests: bool = True
) -> Iterator[Decision]:
    """Yield a decision, which may be empty, for each rule that any of the connections gets to.

    Where tied rules with different effects match, each decides for its own value of `dimensions.TIE`.
    Without ``requests``, a layer 7 rule admits every connection that it lets open.
    """
    passed = EMPTY

    def stage(ordered: Iterable[Rule], on_pass: ConnectionSet | None) -> Iterator[Decision]:
        nonlocal undecided, passed
        for _, group in groupby(ordered, _PRECEDENCE):
            tied, wins = list(group), None
            if len(tied) > 1 and undecided and _may_disagree(tied, on_pass):
                matches = []
                for rule in tied:
                    matches.append((_effect(rule, on_pass), undecided & match(rule, subject)))
                    yield Decision(None, EMPTY, None)  # lets the caller yield to its event loop
                wins = _winning(matches, dimensions.tie_of(tied[0]))
            for rule in tied:
                if not (wins or undecided):
                    return
                taken = undecided & (next(wins) if wins else match(rule, subject))
                undecided -= taken
                if rule.action == "Pass":
                    passed |= taken
                yield Decision(rule, taken, on_pass if rule.action == "Pass" else _admits(rule, requests))

    yield from stage(rules.first, None)
    undecided |= passed
    if rules.kubernetes:
        yield from stage(rules.kubernetes, None)
        isolated = union(applies(rule, subject) for rule in rules.kubernetes)
        yield Decision(None, undecided.where(isolated), NONE)
        if isolated is ALL:
            return
        undecided = undecided.where(ALL - isolated)
    yield from stage(rules.baseline, ALL)  # no stage follows, so Pass allows
    yield Decision(None, undecided, ALL)


def _may_disagree(tied: Sequence[Rule], on_pass: ConnectionSet | None) -> bool:
    first = tied[0]
    return (
        first.tier is not None
        and any(each.policy != first.policy for each in tied)
        and len({_effect(each, on_pass) for each in tied}) > 1
    )


def _effect(rule: Rule, on_pass: ConnectionSet | None) -> str:
    """Return a phrase that is equal for tiered rules that admit the same connections."""
    if rule.action == "Pass":
        return _PASS if on_pass is None else _ALLOW
    if rule.action != "Allow":
        return _DENY
    return f"a rule for {' or '.join(sorted(rule.requests)) or rule.name}" if rule.layer7 else _ALLOW


def _winning(matches: Sequence[tuple[str, PeerMap]], tie: Dimension) -> Iterator[PeerMap]:
    """Yield, for the effect and the matches of each tied rule, the connections for which that effect wins.

    The effect that the dimension names wins if it matches, and otherwise the strictest one that does. A
    connection's outcome therefore depends only on the effects that match it, and is certain if there is one.
    """
    matched: dict[str, PeerMap] = {}
    for effect, connections in matches:
        matched[effect] = matched.get(effect, EMPTY) | connections
    named = {effect: each.where(dimensions.one_of(tie, [effect])) for effect, each in matched.items()}
    taken = reduce(or_, named.values())
    won = {}
    for effect in sorted(matched, key=lambda each: (each != _DENY, each != _PASS, each)):
        won[effect] = named[effect] | matched[effect] - taken
        taken |= matched[effect]
    return (connections & won[effect] for effect, connections in matches)


def _admits(rule: Rule, requests: bool) -> ConnectionSet:
    if rule.tier is not None and rule.action != "Allow":
        return NONE
    if not rule.layer7:
        return ALL
    return dimensions.with_request(rule.requests or [rule.name]) if requests else dimensions.traffic("TCP")


def allowed(decided: Iterable[Decision]) -> PeerMap:
    found = EMPTY
    for _, connections, admits in decided:
        if admits and connections:
            found |= connections.where(admits)
    return found


def opening(admitted: PeerMap) -> PeerMap:
    """Return the connections that open, whichever requests a layer 7 rule then refuses."""
    return PeerMap((dimensions.without_requests(each), peers) for each, peers in admitted)
