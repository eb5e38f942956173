"""Each replica sees nodes leave and join a policy's span at its own pace; all count the same in the end."""

from __future__ import annotations

import pytest

from controller.core.status import realization
from tests.controller.status.counting import POLICY, Counter

HERE, NOWHERE = frozenset({"n1"}), frozenset[str]()
COUNTED, AWAITED = (1, 1, 0), (1, 0, 0)


def test_a_report_outlives_a_gap_that_the_agent_was_never_told_of() -> None:
    agents, leader = Counter(1, HERE), Counter(1, HERE)
    agents.report("n1", 1)
    leader.follow(agents).flush()
    leader.compute(1, NOWHERE)  # a Pod is replaced; the agent's replica has both events in one batch
    assert not leader.realization.of(POLICY)
    leader.compute(1, HERE)
    assert leader.counts() == COUNTED


def test_a_report_from_after_a_gap_counts_where_the_gap_is_seen_later() -> None:
    agents, leader = Counter(1, HERE), Counter(1, HERE)
    link = leader.follow(agents)
    for span in (NOWHERE, HERE):
        agents.compute(1, span)
    agents.report("n1", 1)
    link.flush()
    for span in (NOWHERE, HERE):
        leader.compute(1, span)
    assert leader.counts() == COUNTED


@pytest.mark.parametrize("leader_sees_it", [True, False])
def test_a_node_that_comes_back_counts_once_it_has_reported_again(leader_sees_it: bool) -> None:
    agents, leader = Counter(1, HERE), Counter(1, HERE)
    links = [leader.follow(agents), agents.follow(leader)]
    agents.report("n1", 1)
    for span in (HERE, NOWHERE, HERE):
        agents.compute(1, span)
        if leader_sees_it:
            leader.compute(1, span)
        for link in links:
            link.flush()
    assert agents.counts() == leader.counts() == AWAITED
    agents.report("n1", 1)
    links[0].flush()
    assert agents.counts() == leader.counts() == COUNTED


def test_a_replica_that_lags_takes_back_only_what_it_was_told_itself() -> None:
    first, second = Counter(1, HERE), Counter(1, HERE)
    first.report("n1", 1)
    second.report("n1", 1)  # the agent has changed over
    for span in (NOWHERE, HERE):
        first.compute(1, span)
    second.follow(first).flush()
    first.follow(second).flush()
    assert first.counts() == second.counts() == COUNTED


def test_little_is_kept_of_nodes_that_have_left(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(realization, "MOST_ASIDE", 10)
    replica = Counter(1, NOWHERE)
    for number in range(100):
        replica.compute(1, frozenset({f"node-{number}"}))
        replica.report(f"node-{number}", 1)
        assert repr(vars(replica.realization)).count("node-") <= 11
