"""Replicas agree on NodeLatencyStats, whichever of them sees a report or a Node's deletion first."""

from __future__ import annotations

from itertools import permutations

import pytest

from controller.features.statistics import latency
from tests.controller.replicas.test_exchange import Replica

NODE = ("", "n1")
REPORT = {"metadata": {"name": "n1"}}


def reporting_pair() -> tuple[Replica, Replica]:
    one, other = Replica(), Replica()
    one.statistics.latency.put("n1", REPORT)
    other.exchange.learn(one.words())
    assert other.statistics.latency.all() == [REPORT]
    return one, other


def test_a_late_report_does_not_bring_a_deleted_node_back() -> None:
    steps = (
        lambda one, other: one.statistics.latency.node_changed(NODE, None),
        lambda one, other: other.statistics.latency.node_changed(NODE, None),
        lambda one, other: one.statistics.latency.put("n1", REPORT),
        lambda one, other: other.exchange.learn(one.words()),
        lambda one, other: one.exchange.learn(other.words()),
    )
    for order in permutations(steps):
        pair, new = reporting_pair(), Replica()
        for step in order:
            step(*pair)
            new.exchange.learn(pair[0].words())
        assert [each.statistics.latency.all() for each in (*pair, new)] == [[], [], []]


def test_a_recreated_node_reports_again() -> None:
    one, other = reporting_pair()
    other.statistics.latency.node_changed(NODE, None)
    one.exchange.learn(other.words())
    one.statistics.latency.node_changed(NODE, None)
    one.statistics.latency.node_changed(NODE, object())
    one.statistics.latency.put("n1", REPORT)
    other.exchange.learn(one.words())
    other.statistics.latency.node_changed(NODE, object())
    other.exchange.try_again()
    assert other.statistics.latency.all() == [REPORT]


def test_deleted_nodes_do_not_accumulate(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(latency, "TOMBSTONE_SECONDS", -60)
    reports = reporting_pair()[0].statistics.latency
    for number in range(100):
        reports.node_changed(("", f"spot-{number}"), None)
    assert reports.keys() == [("n1", ""), ("spot-99", "")]
