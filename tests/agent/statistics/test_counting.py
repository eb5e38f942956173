"""What the flows count reaches the controller, round by round."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from agent.datapath.pipeline import counters
from agent.datapath.pipeline.client import ConjunctionIds
from agent.datapath.pipeline.counters import Traffic
from agent.datapath.pipeline.retired_counters import RetiredCounters
from agent.features.statistics.feature import PolicyStatistics
from client.endpoint import Endpoint, bearer
from client.rest import RestClient
from tests.controller import recorded
from tests.controller.recorded import Recorded


class Node:
    """As much of an agent as statistics need, with one rule. Its flows have counted ``packets``."""

    def __init__(self, directory: Path, controller: Recorded, client: RestClient) -> None:
        async def current() -> RestClient:
            return client

        async def nothing() -> list[Any]:
            return []

        policy = SimpleNamespace(type="K8sNetworkPolicy", uid="u1")
        rule = SimpleNamespace(id="rule", name="web", policy=policy, staged=False)
        ids, staged = ConjunctionIds(None), SimpleNamespace(counters=list)
        retired = RetiredCounters(SimpleNamespace(layout=()), staged)
        self._number = ids.get(rule.id)
        self._controller = controller
        self.packets = 0
        self.agent: Any = SimpleNamespace(
            settings=SimpleNamespace(run_dir=directory),
            node=SimpleNamespace(name="n1"),
            nodes=SimpleNamespace(cluster_size=lambda: 1),
            controller=SimpleNamespace(current=current),
            every=lambda _: (),
            rules=SimpleNamespace(counted=nothing),
            switch=SimpleNamespace(
                programmer=None, ids=ids, policies=SimpleNamespace(staged=staged, retired=retired)
            ),
            policies=SimpleNamespace(
                on_state=lambda callback: None,
                synced=asyncio.Event(),
                connected=True,
                reporter=SimpleNamespace(is_postponed=False),
                reconciler=SimpleNamespace(installed=[rule]),
                cache=SimpleNamespace(place=lambda name: None),
            ),
        )

    async def read(self, programmer: object) -> dict[int, Traffic]:
        return {self._number: Traffic(0, self.packets, 60 * self.packets)} if self.packets else {}

    def served(self) -> int:
        found = self._controller.statistics.kubernetes.traffic("u1")
        assert found is not None
        return int(found["trafficStats"].get("packets", 0))


@pytest.fixture
async def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Node]:
    async with (
        recorded.controller() as controller,
        RestClient(Endpoint(controller.url, headers=bearer("secret"))) as client,
    ):
        controller.statistics.kubernetes.exists("ns", "web", "u1")
        made = Node(tmp_path, controller, client)
        monkeypatch.setattr(counters, "read", made.read)
        yield made


async def test_what_is_counted_while_the_watch_is_broken_is_told_when_it_goes_on(node: Node) -> None:
    statistics = PolicyStatistics(node.agent)
    await statistics._count()
    node.agent.policies.connected, node.packets = False, 5
    await statistics._count()
    node.agent.policies.connected = True
    await statistics._count()
    assert node.served() == 5


async def test_counts_are_reported_after_a_postponement(node: Node) -> None:
    statistics = PolicyStatistics(node.agent)
    await statistics._count()
    node.agent.policies.reporter.is_postponed, node.packets = True, 5
    await statistics._count()
    assert node.served() == 0
    node.agent.policies.reporter.is_postponed = False
    await statistics._count()
    assert node.served() == 5


async def test_a_switch_that_is_found_empty_counts_from_zero(node: Node) -> None:
    for packets in (5, 7):
        node.packets = packets
        statistics = PolicyStatistics(node.agent)
        statistics.switch_is_empty()
        await statistics._count()
    assert node.served() == 12


async def test_an_agent_among_5000_reports_in_every_tenth_round(node: Node) -> None:
    node.agent.nodes.cluster_size = lambda: 5000
    statistics, served = PolicyStatistics(node.agent), set()
    statistics.switch_is_empty()
    for _ in range(20):
        node.packets += 1
        await statistics._count()
        served.add(node.served())
    first, second = sorted(served - {0})
    assert second - first == 10
