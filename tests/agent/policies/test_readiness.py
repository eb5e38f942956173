"""When CNI ADD may go on: every combination of controller, marker and realization."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

import pytest

from agent.core.policies.readiness import MAX_MARKERS, REVALIDATION_TIMEOUT, PolicyReadiness, Readiness
from runtime.loopclock import loop_time
from tests.support.virtualtime import takes

pytestmark = pytest.mark.usefixtures("virtual_time")

TIMEOUT = 5


@dataclass
class Controller:
    connected: bool = True
    markers: bool = True


def readiness(controller: Controller) -> PolicyReadiness:
    return PolicyReadiness(lambda: controller.connected, lambda: controller.markers)


@pytest.mark.parametrize(
    ("connected", "markers", "synced", "marker", "realized", "uid", "expected"),
    [
        (True, True, True, True, True, "u", Readiness.REALIZED),
        (True, True, True, False, True, "u", Readiness.TIMED_OUT),
        (True, True, True, True, False, "u", Readiness.TIMED_OUT),
        (True, True, False, True, True, "u", Readiness.TIMED_OUT),
        (True, True, True, False, True, "", Readiness.REALIZED),  # the runtime tells no uid
        (True, False, True, False, True, "u", Readiness.REALIZED),  # upstream's controller: no markers
        (True, False, True, False, False, "u", Readiness.TIMED_OUT),
        (False, False, False, False, True, "u", Readiness.FROM_DISK),
        (False, True, True, True, True, "u", Readiness.FROM_DISK),
        (False, True, True, True, False, "u", Readiness.TIMED_OUT),  # not even what is known is in the switch
    ],
)
async def test_wait_returns_at_once_if_realized_and_otherwise_at_timeout(
    connected: bool, markers: bool, synced: bool, marker: bool, realized: bool, uid: str, expected: Readiness
) -> None:
    waiting = readiness(Controller(connected, markers))
    waiting.note_received()
    if synced:
        waiting.note_synced()
    if marker:
        waiting.note_marker("u")
    if realized:
        waiting.note_realized(waiting.received)
    with takes(0 if expected is Readiness.REALIZED else TIMEOUT):
        assert await waiting.wait(uid, TIMEOUT) is expected


async def test_wait_covers_earlier_events_but_not_later_ones() -> None:
    waiting = readiness(Controller())
    waiting.note_synced()
    waiting.note_marker("u")
    waiting.note_received()  # the interface
    task = asyncio.create_task(waiting.wait("u", TIMEOUT))
    await asyncio.sleep(0)
    floor = waiting.received
    waiting.note_received()  # somebody else's policy
    waiting.note_realized(floor - 1)
    await asyncio.sleep(TIMEOUT - 1)
    assert not task.done()
    waiting.note_realized(floor)
    assert await task is Readiness.REALIZED
    assert loop_time() == TIMEOUT - 1


async def test_controller_that_reconnects_before_timeout_confirms_pod() -> None:
    controller = Controller(connected=False)
    waiting = readiness(controller)
    waiting.note_connection(False)
    waiting.note_realized(0)
    task = asyncio.create_task(waiting.wait("u", TIMEOUT))
    await asyncio.sleep(TIMEOUT - 1)
    assert not task.done()  # just gone: it may be a restart
    controller.connected = True
    waiting.note_connection(True)
    waiting.note_synced()
    waiting.note_marker("u")
    assert await task is Readiness.REALIZED
    assert waiting.unconfirmed == 0


async def test_the_memory_for_markers_is_bounded() -> None:
    waiting = readiness(Controller())
    waiting.note_synced()
    waiting.note_realized(0)
    for number in range(MAX_MARKERS + 10):
        waiting.note_marker(f"u{number}")
    assert await waiting.wait("u0", 0) is Readiness.TIMED_OUT
    assert await waiting.wait(f"u{MAX_MARKERS + 9}", 0) is Readiness.REALIZED


async def test_dns_responses_wait_for_new_addresses_but_not_for_later_policies() -> None:
    waiting = readiness(Controller())
    assert not await waiting.wait_names_realized(0)  # addresses from the disk
    waiting.note_realized(waiting.received)
    waiting.note_name_change()
    assert not await waiting.wait_names_realized(0)
    waiting.note_realized(waiting.received)
    waiting.note_received()
    assert await waiting.wait_names_realized(0)
    assert not await waiting.wait_realized(0)


@pytest.mark.parametrize(("revalidation", "delay"), [(0.2, 0.2), (60, REVALIDATION_TIMEOUT)])
async def test_dns_responses_with_new_addresses_wait_for_cached_flows(
    revalidation: float, delay: float
) -> None:
    waiting = readiness(Controller())
    waiting.wait_enforced = lambda: asyncio.sleep(revalidation)
    waiting.note_name_change()
    waiting.note_realized(waiting.received)
    began = loop_time()
    for _ in range(2):  # the second response has no new address
        assert await waiting.wait_names_realized(2)
        assert loop_time() - began == pytest.approx(delay)
