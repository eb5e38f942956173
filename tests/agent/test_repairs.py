"""Repeated repairs of a bridge are a health finding, and a few are not."""

from __future__ import annotations

import asyncio

import pytest

from agent.datapath.repairs import QUIET, Repairs

pytestmark = pytest.mark.usefixtures("virtual_time")


@pytest.mark.parametrize(
    ("gaps", "reported"),
    [((2,) * 10, False), ((100,), False), ((QUIET + 1,) * 5, False), ((2,) * 31, True), ((60, 60), True)],
    ids=["a short burst", "twice", "rarely", "without a break", "every minute"],
)
async def test_finding_needs_repeated_repairs_for_a_minute(gaps: tuple[float, ...], reported: bool) -> None:
    repairs = Repairs("br-int")
    for gap in (0, *gaps):
        await asyncio.sleep(gap)
        repairs.record({"groups"})
    assert ["br-int" in finding.cause for finding in repairs.findings()] == [True] * reported
    await asyncio.sleep(QUIET + 1)
    assert list(repairs.findings()) == []
