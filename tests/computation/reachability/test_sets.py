"""The set algebra agrees with Python's sets, and its text can be read back."""

from __future__ import annotations

import operator
import random
from itertools import product

import pytest

from computation.reachability import describing, dimensions
from computation.reachability.peermaps import PeerMap
from computation.reachability.rules import Port
from computation.reachability.sets import ALL, NONE, Budget, Dimension, TooComplex, union

SPACE = [Dimension(rank, "", 0, 4) for rank in range(3)]
POINTS = frozenset(product(range(4), repeat=3))
OPERATORS = (operator.and_, operator.or_, operator.sub)


def random_set(rng, depth=3):
    if not depth:
        rank, first, beyond = rng.randrange(3), rng.randrange(-1, 4), rng.randrange(6)
        return SPACE[rank].between(first, beyond), frozenset(p for p in POINTS if first <= p[rank] < beyond)
    return tuple(map(rng.choice(OPERATORS), random_set(rng, depth - 1), random_set(rng, depth - 1)))


def points(connections):
    return sorted(
        point
        for box in connections.boxes()
        for point in POINTS
        if all(any(a <= point[each.rank] < b for a, b in ranges) for each, ranges in box.items())
    )


def test_sets_are_exact_and_canonical():
    rng, seen = random.Random(0), {POINTS: ALL, frozenset(): NONE}
    for _ in range(500):
        found, expected = random_set(rng)
        assert points(found) == sorted(expected)
        assert seen.setdefault(expected, found) is found
        for method, quantifier in ((found.for_some, any), (found.for_all, all)):
            projected = (p for p in POINTS if quantifier((p[0], y, p[2]) in expected for y in range(4)))
            assert points(method(lambda each: each.rank == 1)) == sorted(projected)


def test_peer_maps_combine_peer_by_peer():
    rng = random.Random(0)
    for combine in OPERATORS * 50:
        a, b = ([random_set(rng, 1)[0] for _ in range(8)] for _ in range(2))
        maps = [
            PeerMap((each, 1 << peer) for peer, each in enumerate(row)) for row in (a, b, map(combine, a, b))
        ]
        assert combine(maps[0], maps[1]) == maps[2]


def test_traffic_text_is_read_back():
    ports = [
        Port("TCP", 80, 90),
        Port("UDP", 53, source_ports=(1024, 2047)),
        Port("ICMP", message=(8, 0, None)),
        Port("IGMP", message=(22, None, 0xE1000001)),
    ]
    traffic = union(map(dimensions.of_port, ports))
    text = "TCP 80-90, UDP 53 from 1024-2047, ICMP type 8 code 0, IGMP type 22 group 225.0.0.1"
    assert describing.traffic_text(traffic) == text
    assert describing.short_traffic_text(ALL - traffic) == f"any port except {text}"
    for each in (traffic, ALL - traffic, ALL):
        assert describing.parse_traffic(describing.traffic_text(each)) is each


def test_work_beyond_the_budget_is_refused():
    with pytest.raises(TooComplex):
        Budget(100).run(lambda: union(dimensions.traffic("SCTP", port) for port in range(1, 999, 2)))
