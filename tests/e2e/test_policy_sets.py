"""Generated policy sets agree, cell by cell, between the oracle and real packets.

CI runs 28 sets, and the soak tests 72 more. The seeds follow from ANTREA_SEED (default 0), which each
failure names, so that `ANTREA_SEED=N pytest tests/e2e -k …` repeats it.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

import pytest

from lab.handle import Lab
from tests.computation.oracle import Oracle
from tests.e2e.policysets import Generator
from tests.e2e.runner import arena_of
from tests.support.sharedlabs import in_labs

BASE = int(os.environ.get("ANTREA_SEED", "0"))


async def run_sets(
    lab: Lab, seeds: Sequence[int], generator: type[Generator] = Generator, oracle: Oracle | None = None
) -> None:
    async with arena_of(lab, oracle) as arena:
        assert await arena.disagreements([("TCP", 80), ("UDP", 80), ("SCTP", 80)]) == []
        wrong: list[str] = []
        for seed in seeds:
            wrong += await arena.run(generator(seed, arena.world, dual=len(arena.families) > 1).generate())
            if len(wrong) > 40:
                break
        assert not wrong, f"ANTREA_SEED={BASE}\n" + "\n".join(wrong)


def seeds(first: int, count: int) -> list[int]:
    return list(range(BASE + first, BASE + first + count))


@in_labs("ipv4")
@pytest.mark.lab
@pytest.mark.timeout(900)
async def test_20_sets_over_ipv4(lab: Lab) -> None:
    await run_sets(lab, seeds(0, 20))


@in_labs("ipv4")
@pytest.mark.soak("test_20_sets_over_ipv4")
@pytest.mark.timeout(2400)
async def test_50_more_sets_over_ipv4(lab: Lab) -> None:
    await run_sets(lab, seeds(20, 50))


@in_labs("dual")
@pytest.mark.lab
@pytest.mark.timeout(900)
async def test_8_sets_over_both_families(lab: Lab) -> None:
    await run_sets(lab, seeds(1000, 8))


@in_labs("dual")
@pytest.mark.soak("test_8_sets_over_both_families")
@pytest.mark.timeout(2400)
async def test_22_more_sets_over_both_families(lab: Lab) -> None:
    await run_sets(lab, seeds(1008, 22))
