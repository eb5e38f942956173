"""The map accounts for every flow, and its layout keeps boxes and edges apart."""

from __future__ import annotations

from itertools import combinations, pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from antctl.ui.map.layout import CANVAS, HEIGHT, WIDTH, arrange
from antctl.ui.map.model import MAX_BOXES, summarize
from apis.flow.workloads import workload_name
from tests.aggregator.store.shop import flow


@pytest.mark.parametrize(
    "pod", ["my-redis", "my-redis-0", "my-redis-x2x9k", "my-redis-7d4b9c8f5-x2x9k", "my-redis-29012345-b5zzq"]
)
def test_replicas_have_the_name_of_their_workload(pod: str) -> None:
    assert workload_name(pod) == "my-redis"


@settings(max_examples=40, deadline=None, derandomize=True)
@given(st.lists(st.integers(0, 60), min_size=2, max_size=200), st.integers(1, 40))
def test_any_traffic_is_drawn_completely_and_without_overlap(calls: list[int], namespaces: int) -> None:
    flows = [flow(*pair) for pair in pairwise(f"n{each % namespaces}/w{each}" for each in calls)]
    parts = summarize(flows).parts
    assert sum(edge.octets for part in parts for edge in part) == 1500 * len(flows)
    for part in parts:
        layout = arrange([(edge.source, edge.destination) for edge in part])
        corners = layout.boxes.values()
        assert len(corners) <= MAX_BOXES
        assert all(0 < x < CANVAS - WIDTH and 0 < y < layout.height - HEIGHT for x, y in corners)
        assert all(abs(a[0] - b[0]) > WIDTH or abs(a[1] - b[1]) > HEIGHT for a, b in combinations(corners, 2))
        for curves in layout.routes.values():
            for before, after in pairwise(curves):
                x, y = (before[-1][0] + after[0][0]) / 2, after[0][1]
                assert not any(0 < x - left < WIDTH and 0 < y - top < HEIGHT for left, top in corners)


def test_each_domain_name_is_one_box_while_all_of_them_fit() -> None:
    def destinations(names: list[str], focus: str = "") -> list[str]:
        flows = [flow(to=f"192.0.2.{n}", destination_domain_name=name) for n, name in enumerate(names)]
        return sorted(edge.destination.filter for part in summarize(flows, focus).parts for edge in part)

    assert destinations(["a.test", "a.test", "b.test", ""]) == ["a.test", "b.test", "outside"]
    many = sorted(f"{number}.test" for number in range(MAX_BOXES))
    assert destinations(many) == ["outside"]
    assert destinations(many, focus="Outside") == many
