"""Generated sets of policies with tiers, mixed with those of Kubernetes, agree with real packets in each
cell; `ANTREA_SEED=N pytest tests/e2e/test_native_sets.py` runs others."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from lab.handle import Lab
from tests.e2e.nativesets import NativeGenerator
from tests.e2e.nativeverdicts import NativeOracle
from tests.e2e.test_policy_sets import run_sets, seeds
from tests.support.sharedlabs import in_labs


async def run(lab: Lab, seeds: Sequence[int]) -> None:
    await run_sets(lab, seeds, NativeGenerator, NativeOracle())


@in_labs("ipv4-alpha")
@pytest.mark.lab
@pytest.mark.timeout(900)
async def test_12_sets_over_ipv4(lab: Lab) -> None:
    await run(lab, seeds(2000, 12))


@in_labs("ipv4-alpha")
@pytest.mark.soak("test_12_sets_over_ipv4")
@pytest.mark.timeout(2400)
async def test_30_more_sets_over_ipv4(lab: Lab) -> None:
    await run(lab, seeds(2012, 30))


@in_labs("dual-alpha")
@pytest.mark.lab
@pytest.mark.timeout(900)
async def test_5_sets_over_both_families(lab: Lab) -> None:
    await run(lab, seeds(3000, 5))
