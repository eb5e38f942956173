"""Three controllers: if one dies or hangs, no flow changes and the next change is realized."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from client.rest import RestClient
from lab import apply, pods
from lab.flowmonitor import FlowMonitor
from lab.handle import Lab
from tests.e2e.test_replicas import client, in_force, prepare, without_second
from tests.support.lab import running_lab
from tests.support.replicas import leader, listens_to
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.lab, pytest.mark.failover, pytest.mark.timeout(600)]

__all__ = ["client"]


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("replicas", controllers=3, failover=True) as running:
        asyncio.run(prepare(running))
        yield running


@pytest.mark.parametrize("signal", ["SIGKILL", "SIGSTOP"])
@pytest.mark.parametrize("whose", ["the leader", "the one that an agent listens to"])
async def test_lost_replica_changes_no_flow_and_next_change_is_realized(
    signal: str, whose: str, lab: Lab, client: RestClient
) -> None:
    first = await eventually(lambda: leader(client), "there is a leader", ignoring=API_ERRORS)
    [heard] = await eventually(
        lambda: len(found := listens_to(lab, "node-1")) == 1 and found, "the agent has one controller"
    )
    lost = first if whose == "the leader" else heard
    with FlowMonitor(lab.directory.node("node-1").ovs) as monitor:
        lab.kill(lost, signal)
        try:
            await eventually(
                lambda: listens_to(lab, "node-1") - {lost},
                "the agent listens to another one",
                timeout=30,
                in_thread=True,
            )

            async def led() -> bool:
                return await leader(client) not in ("", lost) or (signal, lost) == ("SIGKILL", first)

            if lost == first:
                await eventually(led, "another replica leads", ignoring=API_ERRORS)
            assert monitor.events() == [], "no flow changes"
        finally:
            if signal == "SIGSTOP":
                web = pods.pod("default/web-2", {"app": "web"}, node="node-2")
                await apply.apply_all(client, [web])
                await eventually(
                    lambda: in_force(client, 2),
                    "the status counts the node of a new Pod",
                    ignoring=API_ERRORS,
                )
                second = await leader(client)
                lab.kill(lost, "SIGCONT")
                assert await leader(client) == second, "who was away for a while does not lead any more"
    await apply.apply_all(client, [pods.pod("default/web-2", {"app": "web"}, node="node-2")])
    await eventually(
        lambda: in_force(client, 2), "the status counts the node of a new Pod", ignoring=API_ERRORS
    )
    await without_second(lab, client)
