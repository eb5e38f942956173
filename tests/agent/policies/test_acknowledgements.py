"""In a cluster of 5,000 Nodes, an agent acknowledges at once only what a Pod waits for."""

from __future__ import annotations

import asyncio

import pytest

from agent.core.policies.channel import ControllerChannel
from apis.controlplane.holds import Checkpoint, EndedPod, Position
from runtime.loopclock import loop_time

pytestmark = pytest.mark.usefixtures("virtual_time")

ROUTINE, URGENT, ENDED = {}, {"urgent": True}, {"ended": (EndedPod("a", "p", "u", "10.0.0.2"),)}


async def acknowledgements(checkpoints, has_stale_rules=lambda: False, revalidation=0):
    """Realize a checkpoint at each time. Return the time and number of each that is acknowledged."""
    channel, sent, began = ControllerChannel("n1", None, lambda: 5000), [], loop_time()
    channel.has_stale_rules = has_stale_rules
    if revalidation:
        channel.wait_enforced = lambda: asyncio.sleep(revalidation)
    send = channel.send
    channel.send = lambda each: (
        sent.append((round(loop_time() - began, 1), each.position.version)),
        send(each),
    )
    task = asyncio.create_task(channel.acknowledger.run())
    for version, (time, fields) in enumerate(checkpoints, 1):
        if began + time > loop_time():
            await asyncio.sleep(began + time - loop_time())
        checkpoint = Checkpoint(Position(version), **fields)
        channel.note_received(checkpoint)
        channel.note_realized(checkpoint)
    await asyncio.sleep(60)
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    return sent


@pytest.mark.parametrize(
    ("checkpoints", "expected"),
    [
        ([(0, ROUTINE), (1, ROUTINE), (2, ROUTINE)], [(0, 1), (10, 3)]),
        ([(0, ROUTINE), (0.1, URGENT), (0.2, ENDED), (1, ROUTINE)], [(0, 1), (0.1, 2), (0.2, 3), (10.2, 4)]),
        ([(0, ROUTINE), (1, URGENT), (1, ROUTINE)], [(0, 1), (1, 3)]),
    ],
)
async def test_only_urgent_checkpoints_and_ended_pods_are_acknowledged_at_once(checkpoints, expected):
    assert await acknowledgements(checkpoints) == expected


async def test_after_a_burst_an_agent_sends_one_acknowledgement_a_second():
    sent = await acknowledgements([(number / 10, URGENT) for number in range(30)])
    assert [time for time, _ in sent] == [0, 0.1, 0.2, 0.3, 0.4, 1, 2, 3]
    assert sent[-1] == (3, 30)


async def test_nothing_is_acknowledged_while_replaced_rules_are_enforced():
    until = loop_time() + 4.9
    assert await acknowledgements([(0, URGENT)], lambda: loop_time() < until) == [(5, 1)]


async def test_a_checkpoint_is_acknowledged_after_a_revalidation_that_began_later():
    assert await acknowledgements([(0, URGENT), (1, URGENT)], revalidation=2) == [(2, 1), (4, 2)]
