"""Agents are told to postpone their reports only while many others connect."""

import asyncio

import msgspec
import pytest

from apis.controlplane.holds import Checkpoint
from apis.envelope import ProtobufWatchDecoder
from controller.core.pods.arrivals import MANY, WINDOW, Arrivals

pytestmark = pytest.mark.usefixtures("virtual_time")


@pytest.mark.parametrize(
    ("rate", "nodes", "absent", "seconds"),
    [
        (100, 1000, 2000, 25),  # after a restart
        (100, 1000, 0, 5),  # after a failover
        (100, 1000, 50_000, 60),
        (20, 1000, 2000, 0),  # a rolling update, beside Nodes that have no agent
        (100, 1, 2000, 0),  # one agent that keeps reconnecting
    ],
)
async def test_the_postponement_follows_the_rate_of_arrivals(rate, nodes, absent, seconds):
    arrivals = Arrivals(lambda: absent)
    for number in range(1000):
        arrivals.note(f"n{number % nodes}")
        await asyncio.sleep(1 / rate)
    assert arrivals.remaining_seconds() == pytest.approx(seconds, rel=0.05)
    await asyncio.sleep(WINDOW)
    assert arrivals.remaining_seconds() == 0


async def test_the_checkpoints_of_connected_agents_carry_the_postponement(replica):
    def postponement():
        (event,) = ProtobufWatchDecoder(1 << 20).feed(replica.checkpoints.of("n1"))
        return msgspec.json.decode(event.object, type=Checkpoint).postpone_reports

    assert postponement() == 0
    for number in range(MANY):
        replica.checkpoints.first(f"new-{number}", 0)
    assert postponement() == WINDOW
    await asyncio.sleep(WINDOW + 1)
    assert postponement() == 0
