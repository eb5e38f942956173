"""When the prober gives up on a silent gateway."""

from __future__ import annotations

import asyncio
from ipaddress import IPv4Address
from types import SimpleNamespace

import pytest

from agent.features.multicluster.probes import Prober, Target
from runtime.loopclock import loop_time


@pytest.mark.usefixtures("virtual_time")
@pytest.mark.parametrize(
    ("timeout", "round_trip", "expected"),
    [
        (0.45, 0.001, [(0.45, True), (3, False)]),
        (30, 0.001, [(30, True), (32.55, False)]),
        (30, None, [(3, False)]),  # it never replied, and the agent's start waits for this verdict
    ],
)
async def test_silent_gateway_is_avoided_after_the_timeout_and_then_unreachable(
    timeout, round_trip, expected
):
    def record() -> None:
        assert health.known
        assert not health.usable
        changes.append((round(loop_time(), 2), health.reachable))

    changes = []
    black_hole = SimpleNamespace(node=SimpleNamespace(tunnel_ofport=1, mtu=1450), send=lambda message: True)
    prober = Prober(black_hole, record, timeout)
    prober.set_targets([Target(IPv4Address("192.0.2.1"))])
    [health] = prober.health.values()
    health.round_trip = round_trip
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(prober.run(), 40)
    assert changes == expected
