"""Compute a reachability matrix between sets of Pods, such as Namespaces or single Pods."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from computation.reachability.comparing import Classes, Key, State, outcomes
from computation.reachability.ends import Traffic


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
    rows = [[Cell(set(), set()) for _ in destinations] for _ in sources]
    for version in (4, 6):
        if not any(state.end(key, version) for key in ports):
            continue
        classes = Classes(state, state, ports, version)
        place_of = {key: place for place in range(len(classes.members)) for key in classes.pods(1 << place)}
        found = outcomes(state, classes.before, classes.destinations)
        receivers = [_by_class(pods, place_of) for pods in destinations]
        for row, pods in zip(rows, sources, strict=True):
            senders = _by_class(pods, place_of)
            bits = sum(1 << place for place in senders)
            for cell, column in zip(row, receivers, strict=True):
                for place, keys in column.items():
                    itself = len(keys) == 1 and senders.get(place) == keys
                    others = bits & ~(1 << place) if itself else bits
                    for traffic in ports[keys[0]]:
                        if found[traffic, place].passes & others:
                            cell.passes.add(traffic)
                        if found[traffic, place].stops & others:
                            cell.stops.add(traffic)
    return rows


def _by_class(pods: Iterable[Key], place_of: Mapping[Key, int]) -> dict[int, list[Key]]:
    found: dict[int, list[Key]] = {}
    for key in pods:
        if key in place_of:
            found.setdefault(place_of[key], []).append(key)
    return found
