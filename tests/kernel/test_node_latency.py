"""NodeLatencyMonitor through the kernel's tunnels, in both IP families and with a known delay."""

from __future__ import annotations

import pytest

from lab.handle import Lab
from tests.e2e.latencylab import RTT, mesh, monitoring
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]


async def test_a_delay_on_the_pod_network_is_measured(lab: Lab) -> None:
    async def delayed() -> bool:
        targets = (await mesh(client)).get("node-1", {}).get("node-2", [])
        return {":" in each["targetIP"] for each in targets if each.get(RTT, 0) >= 50e6} == {False, True}

    lab.run_on_node("node-2", ["tc", "qdisc", "add", "dev", "antrea-gw0", "root", "netem", "delay", "50ms"])
    try:
        async with lab.client() as client, monitoring(client):
            await eventually(
                delayed, "both addresses of node-2 show the delay", timeout=120, ignoring=API_ERRORS
            )
    finally:
        lab.run_on_node("node-2", ["tc", "qdisc", "delete", "dev", "antrea-gw0", "root"])
