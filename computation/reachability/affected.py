"""Narrow a comparison of two models to the pairs of classes for which one direction's verdict differs."""

from __future__ import annotations

from collections import defaultdict
from itertools import chain

from computation.reachability.evaluating import allowed
from computation.reachability.matching import applies, backend_group
from computation.reachability.members import in_words
from computation.reachability.model import Model
from computation.reachability.peermaps import EMPTY, PeerMap, indexes
from computation.reachability.rules import EGRESS, INGRESS
from computation.reachability.sets import TooComplex, union


def affected_sources(before: Model, after: Model) -> list[int]:
    """Return, for each destination, the sources whose connections to it may differ."""
    replaced = 0  # classes whose addresses or named ports differ, which any rule may notice
    changed_groups: set[str] = set()
    for index, (old, new) in enumerate(zip(before.ends, after.ends, strict=True)):
        if (old.addresses, old.ports) != (new.addresses, new.ports):
            replaced |= 1 << index
        else:
            changed_groups |= old.groups ^ new.groups
            changed_groups.update(each.name for each in set(old.possible_groups) ^ set(new.possible_groups))

    def changed_peers(subject: int, direction: str) -> int:
        within = _in_question(before, after, subject, direction, changed_groups)
        if not within:
            return 0
        old, new = (allowed(each.decisions(subject, direction, within=within)) for each in (before, after))
        return (old - new).peers | (new - old).peers

    found = [replaced] * len(after.ends)
    senders: dict[int, int] = defaultdict(
        int, {replaced: -1}
    )  # by the destinations that they treat differently
    for index in range(len(found)):
        try:
            if sources := changed_peers(index, INGRESS):
                found[index] |= sources
            senders[changed_peers(index, EGRESS)] |= 1 << index
        except TooComplex as error:
            raise error.about(in_words(after.classes[index][0])) from None
    for destinations, sources in senders.items():
        for index in indexes(destinations):
            found[index] |= sources
    return found


def _in_question(
    before: Model, after: Model, subject: int, direction: str, changed_groups: set[str]
) -> PeerMap:
    """Return the connections of a class that a changed rule matches, or whose isolation changes."""
    old, new = (
        {rule: applies(rule, each.ends[subject]) for rule in chain(*each.rules(subject, direction))}
        for each in (before, after)
    )
    found = EMPTY
    for model, own, other in ((before, old, new), (after, new, old)):
        for rule, condition in own.items():
            groups = chain(rule.groups, map(backend_group, rule.services))
            if other.get(rule) is not condition or not changed_groups.isdisjoint(groups):
                found |= model.match(subject, rule)
    was, now = (union(each[rule] for rule in each if rule.tier is None) for each in (old, new))
    return found if was is now else found | after.possible(subject, direction).where(was - now | now - was)
