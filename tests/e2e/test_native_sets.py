"""Generated sets of policies with tiers, mixed with those of Kubernetes, agree with real packets in each
cell; `ANTREA_SEED=N pytest tests/e2e/test_native_sets.py` runs others."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from lab.handle import Lab
from tests.e2e.nativesets import NativeGenerator
from tests.e2e.nativeverdicts import NativeOracle
from tests.e2e.test_policy_sets import over_both, over_ipv4, run_sets, seeds
from tests.support.lab import running_lab

# Policies of policy.networking.k8s.io are among them.
DEFINITIONS = Path(__file__).parents[1] / "data" / "network-policy-api"
GATES = {"ClusterNetworkPolicy": True, "AdminNetworkPolicy": True}


@pytest.fixture(scope="module")
def lab(request: pytest.FixtureRequest) -> Iterator[Lab]:
    with running_lab("tiers", family=request.param, feature_gates=GATES, load=DEFINITIONS) as made:
        yield made


async def run(lab: Lab, seeds: Sequence[int]) -> None:
    await run_sets(lab, seeds, NativeGenerator, NativeOracle())


@over_ipv4
@pytest.mark.lab
@pytest.mark.timeout(900)
async def test_12_sets_over_ipv4(lab: Lab) -> None:
    await run(lab, seeds(2000, 12))


@over_ipv4
@pytest.mark.soak
@pytest.mark.timeout(2400)
async def test_30_more_sets_over_ipv4(lab: Lab) -> None:
    await run(lab, seeds(2012, 30))


@over_both
@pytest.mark.lab
@pytest.mark.timeout(900)
async def test_5_sets_over_both_families(lab: Lab) -> None:
    await run(lab, seeds(3000, 5))
