"""A chained agent attaches running Pods to the kernel datapath."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from lab.probing import Prober
from tests.e2e import earlypods
from tests.e2e.runner import Arena
from tests.e2e.test_faults import policy
from tests.kernel.conftest import PATIENCE
from tests.support.lab import running_lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]


async def test_pods_that_started_before_the_agent_get_policies_and_keep_their_connections() -> None:
    with (
        running_lab(
            "early", nodes=1, family="dual", datapath="kernel", traffic_mode="networkPolicyOnly"
        ) as lab,
        Prober(lab.directory.probe_ports) as prober,
    ):
        async with lab.client() as client:
            arena = Arena(lab, client, prober, [4, 6], PATIENCE)
            with ExitStack() as stack:
                async with earlypods.before_the_agent(arena) as early:
                    await arena.operate(policy("x", "closed", podSelector={}, policyTypes=["Ingress"]))
                    ends = stack.enter_context(earlypods.connection(early[-1], early[-2], 4))
                await eventually(lambda: len(earlypods.ports(arena)), equals=len(early), timeout=300)
                assert await arena.disagreements([("TCP", 80)]) == []
                earlypods.exchange(ends)
