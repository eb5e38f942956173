"""The result of a comparison. Its JSON form is also the status of a LocalChangeReview."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from computation.reachability import words
from computation.reachability.comparing import (
    CLOSES,
    MAY_CLOSE,
    MAY_OPEN,
    OPENS,
    Difference,
    Ports,
    State,
    compare,
)
from computation.reachability.ends import Traffic
from computation.reachability.explaining import Direction
from computation.whatif import ports
from computation.whatif.findings import Finding, findings
from computation.whatif.snapshot import ObjectKey, Snapshot

Describe = Callable[[Direction, str], str]
"""Return why the policies of the named Pod decide as they do."""

OUTSIDE: Final = "*/*"  # stands for peers outside the Namespace of a LocalChangeReview


class Change(msgspec.Struct, kw_only=True, omit_defaults=True, rename="camel"):
    """A set of connections that a change opens or closes, from each source to each destination.

    If one side is outside the Namespace, ``port_ranges`` replaces ``protocol`` and ``port``.
    """

    change: str
    sources: list[str]
    destinations: list[str]
    protocol: str | None = None
    port: int | None = None
    port_ranges: str = ""
    ip_families: list[str]
    connections: int
    reason: str

    @classmethod
    def of(cls, difference: Difference, reason: str) -> Change:
        return cls(
            change=difference.change,
            sources=["/".join(key) for key in difference.sources],
            destinations=["/".join(key) for key in difference.destinations],
            protocol=difference.traffic.protocol,
            port=difference.traffic.port,
            ip_families=[f"IPv{version}" for version in difference.versions],
            connections=difference.connections,
            reason=reason,
        )

    def difference(self) -> Difference:
        sources, destinations = (
            tuple(name.partition("/")[::2] for name in names) for names in (self.sources, self.destinations)
        )
        versions = tuple(int(family[-1]) for family in self.ip_families)
        return Difference(self.change, sources, destinations, Traffic(self.protocol, self.port), versions)


class Report(msgspec.Struct):
    changes: list[Change]
    pods: int
    findings: list[Finding]


def report(
    before: Snapshot, after: Snapshot, submitted: set[ObjectKey], describe: Describe = words.reason
) -> Report:
    """Report the connections that open or close on declared container ports or, if none do, on
    other ports.
    """
    old, new = ports.declared(before, after)
    changes = [
        Change.of(
            each, _missing(each, before, after, old, new) or reason(each, before.state, after.state, describe)
        )
        for each in compare(before.state, after.state, old, new)
    ]
    if not changes and any((more := ports.undeclared(before, after)).values()):
        for each in compare(before.state, after.state, more):
            why = reason(each, before.state, after.state, describe)
            change = {OPENS: MAY_OPEN, CLOSES: MAY_CLOSE}.get(each.change, each.change)
            changes.append(Change.of(each._replace(change=change), f"{why} (the port is not declared)"))
    return Report(changes, len(old.keys() | new.keys()), list(findings(before, after, submitted)))


def reason(difference: Difference, before: State, after: State, describe: Describe = words.reason) -> str:
    """Return why the connections are denied: after the change if they close, before it if they open."""
    closes = difference.change in (CLOSES, MAY_CLOSE)
    outward, inward = (after if closes else before).explain(difference)
    source, destination = ("/".join(key) for key in difference.example)
    text = describe(inward, destination) if outward.allowed else describe(outward, source)
    return text if closes else f"until now {text}"


def _missing(difference: Difference, before: Snapshot, after: Snapshot, old: Ports, new: Ports) -> str:
    """Return a message if the difference is due to an added or removed Pod or port; otherwise return ""."""
    closes = difference.change in (CLOSES, MAY_CLOSE)
    snapshot, declared = (after, new) if closes else (before, old)
    example = difference.example
    for pod in example:
        if snapshot.state.end(pod, difference.versions[0]) is None:
            return f"{'/'.join(pod)} {'leaves the Pod network' if closes else 'is new'}"
    if difference.traffic not in declared[example[1]]:
        return f"{'/'.join(example[1])} {'no longer' if closes else 'now'} declares this port"
    return ""
