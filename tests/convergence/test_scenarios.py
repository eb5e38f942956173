"""The seeds cover every feature and change, and the comparison keeps the meaning of IDs."""

from __future__ import annotations

from itertools import pairwise

import pytest

from agent.core.feature import Feature
from agent.registry import FEATURES
from tests.chaos.clients import FEATURES as CLIENT_FEATURES
from tests.chaos.stages import Stage
from tests.convergence import switches
from tests.convergence.names import Names
from tests.convergence.scenario import ENCRYPTED, EXTRA, NODE, PEER, PERMANENT, SHORT, SOAK, objects

ON_AND_OFF = {(False, True), (True, False)}
Restarts = list[tuple[tuple[str, ...], tuple[str, ...]]]


@pytest.fixture(scope="module")
def restarts() -> Restarts:
    """The switches before and after each change of the configuration."""
    runs = ([step[1:] for step in each.steps() if step[0] == "configure"] for each in SOAK + ENCRYPTED)
    return [pair for run in runs for pair in pairwise(run)]


def test_every_feature_is_turned_on_and_off_or_has_a_reason(restarts: Restarts) -> None:
    settings = [(switches.settings(old), switches.settings(new)) for old, new in restarts]

    def is_switched(feature: type[Feature]) -> bool:
        return {(feature.is_enabled(old), feature.is_enabled(new)) for old, new in settings} >= ON_AND_OFF

    unswitched = {feature.__name__ for feature in FEATURES if not is_switched(feature)}
    assert unswitched == set(switches.WITHOUT_SWITCH), "add a switch or a reason to switches.py, or a seed"


def test_every_switch_is_turned_on_and_off(restarts: Restarts) -> None:
    for name in {*switches.FEATURES, *switches.MODES} - {"networkPolicyOnly"}:  # needs another CNI plugin
        assert {(name in old, name in new) for old, new in restarts} >= ON_AND_OFF, f"add a seed for {name}"


def test_every_kind_of_object_and_both_nodes_are_changed() -> None:
    steps = [step for each in SOAK for step in each.steps() if step[0] not in ("create", "compare")]
    kinds = {key.partition("/")[0] for key in objects() if not key.startswith(PERMANENT)}
    wanted = {(verb, kind) for verb in ("apply", "delete") for kind in kinds} | {
        ("add_or_remove_node", EXTRA)
    }
    wanted |= {
        (verb, node) for verb in ("label", "cordon", "change_address", "reregister") for node in (NODE, PEER)
    }
    assert wanted - {(step[0], step[1].partition("/")[0]) for step in steps} == set(), "add a seed"


def test_short_seed_takes_the_clients_through_every_stage_with_their_features_on() -> None:
    steps = list(SHORT.steps())
    assert all(set(step) >= CLIENT_FEATURES - {"proxy"} for step in steps if step[0] == "configure")
    assert ("stage_without_agent", Stage.SWITCHED) in steps
    changes = set(pairwise(step[1] for step in steps if step[0] == "stage"))
    assert changes == {(stage, stage.after()) for stage in Stage}


def test_every_stage_begins_while_the_agent_is_down() -> None:
    assert {step[1] for each in SOAK for step in each.steps() if step[0] == "stage_without_agent"} == {*Stage}


@pytest.mark.parametrize(
    ("journal", "flow", "expected"),
    [
        (
            "0 +2 web\n0 +3 db",
            "conj_id=2 actions=set_field:0x3->reg5",
            "conj_id=<web> actions=set_field:<db>->reg5",
        ),
        ("0 +2 web\n0 -2\n0 +2 db", "conj_id=2,tp_dst=2", "conj_id=<db>,tp_dst=2"),
        ("0 +2 web\n0 -2", "conj_id=2", "conj_id=2"),
        (
            "0 +129 a\n0 +2 b",
            "ct_mark=0x10800/0x7f7800,reg8=0x10020000/0x37ff0000 set_field:0x810000/0x7ff0000->reg8",
            "ct_mark=<a>+0x0/0x7f7800,reg8=<b>+0x10000000/0x37ff0000 set_field:<a>+0x0/0x7ff0000->reg8",
        ),
    ],
)
def test_id_is_replaced_by_its_current_owner(journal: str, flow: str, expected: str) -> None:
    link = {"ifname": "eth0", "link_type": "ether", "address": "02:00:00:00:00:01", "addr_info": []}
    assert (
        Names({"conjunction-ids": journal, "egress-numbers": journal}, [], [link]).replace(flow) == expected
    )


def test_subnet_that_begins_at_the_address_of_a_pod_is_not_replaced() -> None:
    names = Names({}, [{"name": "db-1", "pod-name": "db", "ip-address": "10.0.0.2"}], [])
    assert names.replace("10.0.0.2 10.0.0.2/32 10.0.0.2/31") == (
        "<IPv4 of db/eth0> <IPv4 of db/eth0>/32 10.0.0.2/31"
    )
