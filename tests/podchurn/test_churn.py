"""No start, end, relabelling or address reuse of a Pod lets a denied connection pass, whatever is down."""

from __future__ import annotations

import asyncio
import os

import pytest

from tests.podchurn import churn, removed
from tests.support.lab import running_lab

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1500), pytest.mark.xdist_group("podchurn")]

SEED = int(os.environ.get("ANTREA_SEED", "1"))
SOME_OUTAGES = ["a slow agent", "no agent, and the controller restarts", "kills"]


def lab_with_few_addresses(tmp_path, **options):
    config = tmp_path / "antrea-controller.conf"
    config.write_text(churn.SMALL_POD_CIDRS)
    return running_lab("churn", feature_gates={"NodeIPAM": True}, controller_config=config, **options)


@pytest.mark.parametrize(
    "seed", [SEED, *(pytest.param(SEED + each, marks=pytest.mark.soak) for each in range(1, 6))]
)
async def test_the_guarantee_holds_in_every_outage(tmp_path, seed):
    with lab_with_few_addresses(tmp_path, family="dual") as lab:
        assert await churn.violations(lab, seed, churn.OUTAGES) == []


async def test_the_guarantee_holds_with_three_replicas_and_routes(tmp_path):
    with lab_with_few_addresses(tmp_path, controllers=3, traffic_mode="noEncap") as lab:
        assert await churn.violations(lab, SEED, SOME_OUTAGES) == []


@pytest.mark.parametrize(("mode", "family"), [("hybrid", "ipv6"), ("networkPolicyOnly", "ipv4")])
async def test_the_guarantee_holds_in_other_traffic_modes(mode, family):
    with running_lab("churn", traffic_mode=mode, family=family) as lab:
        assert await churn.violations(lab, SEED, ["a hung agent", "no controller"]) == []


@pytest.mark.parametrize(
    "step",
    [each if each == "holding" else pytest.param(each, marks=pytest.mark.soak) for each in removed.STEPS],
)
async def test_the_check_fails_without_a_step_of_the_design(tmp_path, step):
    with lab_with_few_addresses(tmp_path) as lab:
        await asyncio.to_thread(removed.remove, lab, step, tmp_path)
        found = await churn.violations(lab, SEED, [removed.STEPS[step].outage])
    symptom = "the first connection was lost" if step == "waiting" else "denied datagrams passed"
    assert any(symptom in each for each in found), found
