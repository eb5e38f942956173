"""What an earlier agent has left goes, whenever the switch is there to be told."""

from __future__ import annotations

import asyncio
from unittest import mock

from agent.core.feature import Feature, Features
from agent.datapath.pipeline.client import ProgrammerError
from runtime.tasks import Supervisor


async def test_features_hear_of_the_removal_though_the_switch_was_away():
    moments, done = [], asyncio.Event()

    class Noting(Feature):
        def drop_stale_state(self):
            moments.append("forget")

        async def after_prune(self):
            moments.append("removed")
            done.set()

    async def prune():
        moments.append("prune")
        if moments.count("prune") == 1:
            raise ProgrammerError("vswitchd has not been reachable")

    agent, supervisor = mock.Mock(), Supervisor()
    agent.settings.external, agent.switch.prune = False, prune
    Features([Noting], agent).start(supervisor)
    try:
        async with asyncio.timeout(20):
            await done.wait()
    finally:
        await supervisor.close()
    assert moments == ["forget", "prune", "prune", "removed"]
