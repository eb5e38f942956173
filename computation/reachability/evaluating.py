"""Evaluate one endpoint's rules of one direction. This is the only place that knows their order."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from computation.reachability import dimensions
from computation.reachability.ends import End
from computation.reachability.matching import applies
from computation.reachability.peermaps import EMPTY, PeerMap
from computation.reachability.rules import Rule, Rules
from computation.reachability.sets import ALL, NONE, ConnectionSet, union

Matcher = Callable[[Rule, End], PeerMap]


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

    Without ``requests``, a layer 7 rule admits every connection that it lets open.
    """
    passed = EMPTY

    def stage(ordered: Iterable[Rule], on_pass: ConnectionSet | None) -> Iterator[Decision]:
        nonlocal undecided, passed
        for rule in ordered:
            if not undecided:
                return
            taken = undecided & match(rule, subject)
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
