"""Arrange a small directed graph in columns, clients left of servers, so that no edge crosses a box.

This is Sugiyama's method with a limited number of columns. An edge that skips a column gets a lane in it.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from itertools import pairwise
from statistics import fmean
from typing import Final, NamedTuple

from antctl.ui.map.model import Box

WIDTH, HEIGHT = 148, 42  # of a box, in pixels
CANVAS: Final = 1220
MAX_COLUMNS: Final = 5
_ROW, _LANE, _MARGIN, _ARC = 60, 14, 16, 56
_SWEEPS: Final = 6

Point = tuple[float, float]
Pair = tuple[Box, Box]
Curve = tuple[Point, Point, Point, Point]  # cubic Bézier


class _Slot(NamedTuple):
    column: int
    owner: Box | Pair


class Layout(NamedTuple):
    boxes: dict[Box, Point]  # top left corners
    routes: dict[Pair, list[Curve]]  # from source to destination; straight lines join the curves
    width: float
    height: float


def arrange(edges: Sequence[Pair], denied: Collection[Pair] = ()) -> Layout:
    """In a cycle, the ``denied`` edges are the first to point backwards."""
    pairs = sorted(pair for pair in edges if pair[0] != pair[1])
    column = _columns(sorted({box for pair in edges for box in pair}), pairs, denied)
    slots = {box: _Slot(number, box) for box, number in column.items()}
    chains = {}
    for pair in pairs:
        first, last = slots[pair[0]], slots[pair[1]]
        step = 1 if first.column < last.column else -1
        chains[pair] = [
            first,
            *(_Slot(at, pair) for at in range(first.column + step, last.column, step)),
            last,
        ]
    y = _rows(list(slots.values()), list(chains.values()))
    gaps = max(column.values())
    pitch = min(WIDTH + 260, (CANVAS - _MARGIN - _ARC - WIDTH) / max(1, gaps))
    return Layout(
        {box: (_MARGIN + slot.column * pitch, y[slot] - HEIGHT / 2) for box, slot in slots.items()},
        _routes(chains, y, pitch),
        _MARGIN + gaps * pitch + WIDTH + _ARC,
        max(y.values()) + HEIGHT / 2 + _MARGIN,
    )


def _columns(boxes: list[Box], pairs: list[Pair], denied: Collection[Pair]) -> dict[Box, int]:
    """Rank boxes by their longest path from a client, ignoring the edges that close a cycle."""
    clients = {box: [a for a, b in pairs if b == box] for box in boxes}
    servers = {box: [b for a, b in pairs if a == box] for box in boxes}
    rank: dict[Box, int] = {}

    def unranked_clients(box: Box) -> tuple[int, int]:
        unranked = [each for each in clients[box] if each not in rank]
        return sum((each, box) not in denied for each in unranked), len(unranked)

    while remaining := [box for box in boxes if box not in rank]:
        box = min(remaining, key=unranked_clients)
        rank[box] = 1 + max((rank.get(each, -1) for each in clients[box]), default=-1)
    for box in boxes:
        if servers[box] and not clients[box]:
            rank[box] = min(rank[each] for each in servers[box]) - 1
    while (last := max(rank.values())) >= MAX_COLUMNS:  # merge the columns with the fewest edges between them
        between = Counter(min(rank[a], rank[b]) for a, b in pairs if abs(rank[a] - rank[b]) == 1)
        merged = min(range(last), key=between.__getitem__)
        rank = {box: number - (number > merged) for box, number in rank.items()}
    unconnected = [box for box in boxes if not servers[box] and not clients[box]]
    return rank | {box: number % MAX_COLUMNS for number, box in enumerate(unconnected)}


def _rows(boxes: list[_Slot], chains: list[list[_Slot]]) -> dict[_Slot, float]:
    """Return each slot's vertical center. Sorting by the neighbors' mean position reduces crossings."""
    neighbors: dict[_Slot, list[_Slot]] = defaultdict(list, {slot: [] for slot in boxes})
    for chain in chains:
        for first, second in pairwise(chain):
            neighbors[first].append(second)
            neighbors[second].append(first)
    size = {slot: _ROW if isinstance(slot.owner, Box) else _LANE for slot in neighbors}
    columns = [[slot for slot in neighbors if slot.column == number] for number in range(MAX_COLUMNS)]
    height = max(sum(size[slot] for slot in each) for each in columns)
    y: dict[_Slot, float] = {}

    def mean(slot: _Slot) -> float:
        return fmean([y[each] for each in neighbors[slot] if each in y] or [y.get(slot, height)])

    for column in (columns + columns[::-1]) * _SWEEPS:
        column.sort(key=mean)
        spare = (height - sum(size[slot] for slot in column)) / (len(column) + 1)
        top = _MARGIN / 2 + spare
        for slot in column:
            y[slot] = top + size[slot] / 2
            top += size[slot] + spare
    return y


def _routes(chains: dict[Pair, list[_Slot]], y: dict[_Slot, float], pitch: float) -> dict[Pair, list[Curve]]:
    # Edges are spread over the side of a box, in the order of their other ends.
    sides: dict[tuple[_Slot, bool], list[tuple[float, Pair]]] = defaultdict(list)
    for pair, chain in chains.items():
        for slot, other in (*pairwise(chain), *pairwise(reversed(chain))):
            sides[slot, other.column >= slot.column].append((y[other], pair))

    def anchor(pair: Pair, slot: _Slot, other: _Slot) -> Point:
        right = other.column >= slot.column
        order = sorted(sides[slot, right])
        offset = (order.index((y[other], pair)) + 1) / (len(order) + 1) - 0.5
        return _MARGIN + slot.column * pitch + WIDTH * right, y[slot] + offset * HEIGHT

    def curve(pair: Pair, first: _Slot, second: _Slot) -> Curve:
        (x1, y1), (x2, y2) = anchor(pair, first, second), anchor(pair, second, first)
        middle = (x1 + x2) / 2 + _ARC * (first.column == second.column)
        return (x1, y1), (middle, y1), (middle, y2), (x2, y2)

    return {pair: [curve(pair, *step) for step in pairwise(chain)] for pair, chain in chains.items()}
