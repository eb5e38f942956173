"""What a node has counted in all, from counters that begin anew with the switch and outlive the agent."""

from __future__ import annotations

from pathlib import Path

from agent.datapath.pipeline.counters import Traffic
from agent.features.statistics.totals import FILE, Rule, Totals

WEB, API = Rule("K8sNetworkPolicy", "u1", ""), Rule("AntreaNetworkPolicy", "u2", "drop")
MEANING = {2: [WEB], 3: [API]}


def started(directory: Path) -> Totals:
    return Totals(directory)


async def test_counters_are_added_up_over_restarts_of_agent_and_switch(tmp_path: Path) -> None:
    totals = started(tmp_path)
    assert await totals.add({2: Traffic(1, 5, 500), 3: Traffic(2, 2, 120)}, MEANING) == {WEB, API}
    assert await totals.add({2: Traffic(1, 5, 500), 3: Traffic(2, 2, 120)}, MEANING) == set()
    totals.save(totals.document())

    again = started(tmp_path)
    assert (again.name, again.continued) == (totals.name, True)
    assert await again.add({2: Traffic(3, 9, 900), 3: Traffic(2, 2, 120)}, MEANING) == {WEB}
    assert again.rules == {WEB: Traffic(3, 9, 900), API: Traffic(2, 2, 120)}
    assert await again.add({2: Traffic(1, 1, 60)}, MEANING) == {WEB}  # vswitchd has been restarted
    assert again.rules[WEB] == Traffic(4, 10, 960)


async def test_what_flows_had_counted_before_anybody_looked_belongs_to_nobody(tmp_path: Path) -> None:
    totals = started(tmp_path)
    totals.begin({2: Traffic(7, 70, 7000)})
    assert await totals.add({2: Traffic(8, 75, 7500)}, MEANING) == {WEB}
    assert totals.rules == {WEB: Traffic(1, 5, 500)}


async def test_a_number_that_passes_to_another_rule_takes_no_traffic_along(tmp_path: Path) -> None:
    totals = started(tmp_path)
    await totals.add({2: Traffic(7, 70, 7000)}, MEANING)
    await totals.add({2: Traffic(8, 71, 7100)}, {2: [API]})
    assert totals.rules == {WEB: Traffic(7, 70, 7000), API: Traffic(1, 1, 100)}
    totals.retain(["u2"])
    assert list(totals.rules) == [API]


def test_a_spoilt_file_begins_anew_under_another_name(tmp_path: Path) -> None:
    first = started(tmp_path)
    (tmp_path / FILE).write_bytes(b'{"name": 5')
    second = started(tmp_path)
    assert not second.continued
    assert second.name != first.name
    assert second.rules == {}
