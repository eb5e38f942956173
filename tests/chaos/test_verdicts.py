"""The verdicts accept only the documented exceptions, and distinguish leaks from warm-up and peaks."""

import itertools
import pathlib

import pytest

from tests.chaos.report import Report
from tests.chaos.schedule import NODE_CHANGES, NODES, REGISTRATIONS, TARGETS, Episode, Fault
from tests.chaos.traffic import Observation, Path
from tests.chaos.verdicts import Needs, Route, Symptom, exception_for, growth
from tests.support.multicast import Host

FAULTS = [Fault(kind, target) for kind, targets in TARGETS.items() for target in targets]


@pytest.mark.parametrize(
    ("symptom", "needs", "kinds"),
    [
        (Symptom.LEAK, ~Needs.NOTHING, set()),
        (Symptom.BROKEN, Needs.SURICATA, {"power-off", "reboot", "rollback"}),
        (Symptom.UNAVAILABLE, Needs.SURICATA, {"power-off", "reboot", "ovs-gone", "rollback"}),
        (Symptom.WRONG_ANSWER, ~Needs.NOTHING, set()),
        (Symptom.BROKEN, Needs.UNDERLAY, {"power-off", "reboot"}),
        (Symptom.UNAVAILABLE, Needs.NOTHING, {"power-off", "reboot", "ovs-gone"}),
        (Symptom.UNAVAILABLE, Needs.UNDERLAY, {"power-off", "ovs-gone", "cut-underlay", *NODE_CHANGES}),
    ],
)
def test_faults_that_explain_a_symptom(symptom: Symptom, needs: Needs, kinds: set[str]) -> None:
    route = Route(frozenset(NODES), needs)
    assert {fault.kind for fault in FAULTS if exception_for(symptom, route, [fault])} == kinds


@pytest.mark.parametrize("symptom", Symptom)
def test_a_fault_on_another_node_explains_nothing(symptom: Symptom) -> None:
    elsewhere = [fault for fault in FAULTS if fault.host in ("node-1", "node-3", "api")]
    assert exception_for(symptom, Route(frozenset({"node-2"}), ~Needs.EGRESS_IP), elsewhere) is None


@pytest.mark.parametrize(
    ("name", "values", "grows"),
    [
        ("agent memory", [80_000 + 300 * step for step in range(40)], True),
        ("agent memory", [60_000] * 5 + [90_000] * 35, False),
        ("flow-aggregator memory", [68_000] * 15 + [62_000] + [68_000] * 24, False),
        ("flow-aggregator memory", [68_000 + 300 * step for step in range(40)], True),
        ("agent descriptors", list(range(40)), True),
        ("node counters", [260] * 15 + [110] + [260] * 24, False),
        ("node counters", [260] * 25 + [340] * 15, True),
        ("node flows", [300] * 25 + [301] * 15, True),
        ("node flows", [300] * 38 + [400] * 2, False),
    ],
)
def test_growth(name: str, values: list[int], grows: bool) -> None:
    assert bool(growth({name: values})) == grows


@pytest.mark.parametrize(
    ("episode", "explained"),
    [
        ("power-off:node-3", False),
        ("cut-underlay:node-2", False),
        ("rollback:node-2/antrea-agent,reboot:node-3", False),
        ("stop:node-2/antrea-agent,stop:node-3/antrea-agent", False),
        ("stop:node-2/antrea-agent,power-off:node-3", True),
        ("ovs-gone:node-2,power-off:node-3", True),
    ],
)
def test_egress_connections_must_survive_while_one_node_of_the_pool_works(
    episode: str, explained: bool
) -> None:
    route = Route(frozenset({"node-1"}), Needs.EGRESS_IP | Needs.UNDERLAY)
    assert bool(exception_for(Symptom.BROKEN, route, Episode.parse(episode).faults)) == explained


def test_a_fault_explains_no_failed_connection_after_the_recovery(tmp_path: pathlib.Path) -> None:
    report = Report(tmp_path / "events")
    path = Path("web", Host("", ""), Host("", ""), 80, Route(frozenset({"node-2"})))
    seen = [Observation(path, Symptom.UNAVAILABLE, time, f"at {time}") for time in (1, 3)]
    report.add_observations(seen, [Fault("power-off", "node-2")], recovered=2)
    (violation,) = report.violations
    assert "at 3" in violation


def test_the_report_keeps_all_violations_and_counts_exceptions(tmp_path: pathlib.Path) -> None:
    report = Report(tmp_path / "events")
    path = Path("web", Host("", ""), Host("", ""), 80, Route(frozenset({"node-2"})))
    seen = [Observation(path, symptom, 0.0, "TCP") for symptom in (Symptom.LEAK, Symptom.BROKEN)]
    report.add_observations(seen, [Fault("power-off", "node-2")])
    report.add_recovery({"quick": 9.0, "slow": 11.0}, limit=10.0)
    for count in range(12):
        report.add_sample({"node-1 flows": count})
    report.finish()
    leak, slow, flows = report.violations
    assert "web: a denied packet passed" in leak
    assert "slow took 11.0 s" in slow
    assert "node-1 flows grew from 3 to 9" in flows
    assert "exceptions: 1 of an established connection broke" in (tmp_path / "events").read_text()


@pytest.mark.parametrize(
    ("symptom", "role", "kinds"),
    [
        (Symptom.BROKEN, {"pods": {"node-2"}}, {"power-off", "reboot", "drain", *REGISTRATIONS}),
        (Symptom.BROKEN, {"addressed": "node-2"}, {"power-off", *NODE_CHANGES}),
        (Symptom.LEAK, {"pods": {"node-2"}}, set()),
    ],
)
def test_a_nodes_role_in_the_path_limits_the_exceptions(
    symptom: Symptom, role: dict, kinds: set[str]
) -> None:
    route, faults = Route(frozenset(NODES), **role), [each for each in FAULTS if each.host == "node-2"]
    assert {fault.kind for fault in faults if exception_for(symptom, route, [fault])} == kinds


@pytest.mark.parametrize("symptom", Symptom)
def test_a_cordon_explains_nothing(symptom: Symptom) -> None:
    route = Route(frozenset(NODES), ~Needs.NOTHING, frozenset(NODES), "node-2")
    assert exception_for(symptom, route, [Fault("cordon", "node-2")]) is None


def test_a_flush_during_a_boot_explains_no_leak_once_policies_are_enforced(tmp_path: pathlib.Path) -> None:
    report = Report(tmp_path / "events")
    path = Path("ssh", Host("", ""), Host("", ""), 22, Route(frozenset({"node-2"}), Needs.NODE_POLICY))
    seen = [Observation(path, Symptom.LEAK, time, f"at {time}") for time in (1, 3)]
    faults = Episode.parse("reboot:node-2,flush-nftables:node-2").faults
    report.add_observations(seen, faults, recovered=9, enforced=2)
    (violation,) = report.violations
    assert "at 3" in violation


@pytest.mark.parametrize(
    ("episode", "explained"),
    [
        ("reregister:node-2,power-off:node-3", True),
        ("reregister:node-2", False),
        ("reregister:node-2,drain:node-3", False),
        ("reregister:node-2,cut-underlay:node-1", False),
        ("power-off:node-2,power-off:node-3", False),  # node-1 is in the minority, and drops the packets
    ],
)
def test_a_pod_loses_its_egress_ip_only_if_no_node_is_eligible(episode: str, explained: bool) -> None:
    faults = Episode.parse(episode).faults
    route = Route(frozenset(NODES), Needs.EGRESS_IP)
    assert bool(exception_for(Symptom.WRONG_ANSWER, route, faults)) == explained
    assert not exception_for(Symptom.WRONG_ANSWER, Route(frozenset(NODES), ~Needs.EGRESS_IP), faults)


def test_no_faults_explain_a_wrong_address_under_a_strict_egress() -> None:
    route = Route(frozenset(NODES), Needs.EGRESS_IP | Needs.STRICT_EGRESS, pods=frozenset({"node-2"}))
    pairs = itertools.combinations(FAULTS, 2)
    assert [faults for faults in pairs if exception_for(Symptom.WRONG_ANSWER, route, faults)] == []


@pytest.mark.parametrize(
    ("kind", "explained"), [("kill", False), ("stop", False), ("freeze", True), ("rollback", True)]
)
def test_a_restart_of_the_agent_does_not_explain_failed_dns(kind: str, explained: bool) -> None:
    route, fault = Route(frozenset(NODES), Needs.DNS_INTERCEPTION), Fault(kind, "node-3/antrea-agent")
    assert bool(exception_for(Symptom.UNAVAILABLE, route, [fault])) == explained
