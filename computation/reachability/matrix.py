"""Compute a reachability matrix between sets of Pods, such as Namespaces or single Pods."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from computation.reachability import evaluating
from computation.reachability.building import classify
from computation.reachability.ends import Traffic
from computation.reachability.members import POD, Member
from computation.reachability.model import Model
from computation.reachability.rules import INGRESS
from computation.reachability.state import Key, State


class Cell(NamedTuple):
    """The possibly allowed and possibly denied ports from one set of Pods to another. Both are empty if the
    sets contain no pair of different Pods.
    """

    passes: set[Traffic]
    stops: set[Traffic]


def matrix(
    state: State,
    sources: Sequence[Sequence[Key]],
    destinations: Sequence[Sequence[Key]],
    ports: Mapping[Key, tuple[Traffic, ...]],
) -> list[list[Cell]]:
    """Return one row for each source. ``ports`` gives the ports to check for every Pod."""
    keys = {Member(POD, *key): key for key in ports}
    ends = {member: end for member, key in keys.items() if (end := state.pod(key))}
    (model,) = classify([state], [ends], {member: ports[key] for member, key in keys.items()})
    class_of = {keys[member]: index for member, index in model.class_of.items()}
    senders = [_by_class(pods, class_of) for pods in sources]
    sender_bits = [sum(1 << index for index in each) for each in senders]
    rows = [[Cell(set(), set()) for _ in destinations] for _ in sources]
    for column, pods in enumerate(destinations):
        for index, members in _by_class(pods, class_of).items():
            for traffic, passes, stops in verdicts(model, index, ports[members[0]]):
                for row, own, bits in zip(rows, senders, sender_bits, strict=True):
                    itself = len(members) == 1 and own.get(index) == members
                    others = bits & ~(1 << index) if itself else bits
                    if passes & others:
                        row[column].passes.add(traffic)
                    if stops & others:
                        row[column].stops.add(traffic)
    return rows


def verdicts(model: Model, destination: int, ports: Iterable[Traffic]) -> Iterator[tuple[Traffic, int, int]]:
    """Yield each port of a class with the classes that may be allowed, and those that may be denied."""
    allowed = evaluating.opening(model.allowed(destination))
    denied = model.possible(destination, INGRESS) - allowed
    for traffic in ports:
        asked = traffic.connections
        yield traffic, allowed.where(asked).peers, denied.where(asked).peers


def _by_class(pods: Iterable[Key], class_of: Mapping[Key, int]) -> dict[int, list[Key]]:
    found: dict[int, list[Key]] = {}
    for key in pods:
        if key in class_of:
            found.setdefault(class_of[key], []).append(key)
    return found
