"""NodeLatencyMonitor between two Nodes. test_replicas.py covers its metrics and Node deletion."""

from __future__ import annotations

import pytest

from lab.handle import Lab
from tests.e2e.latencylab import ignoring_pings, metrics, monitoring
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("ipv4-alpha"), pytest.mark.timeout(600)]


@pytest.mark.packets("NodeLatencyMonitor")
async def test_monitor_measures_a_peer_only_while_it_replies(lab: Lab) -> None:
    async with lab.client() as client, monitoring(client):
        await eventually(lambda: metrics(lab).get("rtt_seconds"), "node-1 has measured node-2")
        with ignoring_pings(lab, "node-2"):
            await eventually(lambda: metrics(lab)["peer_up"], equals=0)
