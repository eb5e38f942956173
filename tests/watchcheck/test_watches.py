"""The model explains every watch of the real controller, and none of a controller with faulty stores."""

from __future__ import annotations

from contextlib import AsyncExitStack

import pytest

from tests.watchcheck import checker, replica
from tests.watchcheck.model import Violation

pytestmark = [pytest.mark.daemons, pytest.mark.timeout(1200)]


async def test_no_event_is_missing_repeated_or_out_of_order(tmp_path):
    async with AsyncExitStack() as stack:
        run = await checker.start(stack, tmp_path, seed=1)
        await run.run(60)
    for name in ("events", "snapshots", "stalls", "moves", "resumed watches", "expired versions"):
        assert run.counts[name] > 0, run.counts


@pytest.mark.parametrize("fault", replica.FAULTS)
async def test_a_planted_fault_is_detected(tmp_path, monkeypatch, fault):
    monkeypatch.setattr(checker, "PAUSE", 0.01)
    async with AsyncExitStack() as stack:
        run = await checker.start(stack, tmp_path, seed=1, replicas=1, stores=fault)
        with pytest.raises(Violation, match=r"lacks a group|but expected"):
            await run.rounds(1000)
