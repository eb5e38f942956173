"""A policy's statistics are the sum of what each node has said last, however many nodes there are."""

from __future__ import annotations

from typing import Any
from unittest.mock import patch

from hypothesis import given, settings
from hypothesis import strategies as st

from controller.features.statistics import counters
from controller.features.statistics.counters import BEGINNINGS, PolicyStatistics

report = st.tuples(
    st.sampled_from(("n", "n-1", "n0", "n/vm-1", "n/vm-2")),
    st.sampled_from("abcdef"),  # when it began to count
    st.dictionaries(st.sampled_from("xyz"), st.integers(0, 9)),  # packets, by rule
    st.booleans(),  # whether they are sums, and not what is new
)


def counted(packets: int) -> dict[str, int]:
    return {"packets": packets} if packets else {}


@settings(deadline=None)
@given(st.lists(report, max_size=40), st.integers(0, 8))
def test_the_last_beginnings_of_all_nodes_are_added_up(reports: list[Any], few: int) -> None:
    statistics = PolicyStatistics()
    statistics.exists("ns", "web", "u1")
    said: dict[str, dict[str, dict[str, int]]] = {}
    added: list[tuple[str, int]] = []
    with patch.object(counters, "FEW", few):
        for node, beginning, rules, are_sums in reports:
            named = [{"name": name, "trafficStats": {"packets": packets}} for name, packets in rules.items()]
            body = [{"networkPolicy": {"uid": "u1"}, "ruleTrafficStats": named}]
            if are_sums:
                statistics.take(node, beginning, body)
                said.setdefault(node, {}).setdefault(beginning, {}).update(rules)
                said[node] = dict(sorted(said[node].items())[-BEGINNINGS:])
            else:
                statistics.add(body)
                added += rules.items()
    every = added + [each for node in said.values() for rules in node.values() for each in rules.items()]
    found = statistics.traffic("u1")
    assert found is not None
    assert found["trafficStats"] == counted(sum(packets for _, packets in every))
    assert {rule["name"]: rule["trafficStats"] for rule in found.get("ruleTrafficStats", ())} == {
        name: counted(sum(packets for other, packets in every if other == name)) for name, _ in every
    }


def test_a_node_cannot_evict_or_cancel_the_counts_of_other_nodes() -> None:
    statistics = PolicyStatistics()
    statistics.exists("ns", "web", "u1")
    for node, packets in (*((f"ns/vm-{number}", 1) for number in range(10)), ("ns", -5)):
        statistics.take(node, "a", [{"networkPolicy": {"uid": "u1"}, "trafficStats": {"packets": packets}}])
    assert statistics.traffic("u1") == {"trafficStats": {"packets": 10}}
