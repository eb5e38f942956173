"""From each release to the present one and back, in a running cluster.

Nothing that is denied passes meanwhile, no connection breaks, and each version reads what the other has
written down.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from tests.e2e.test_restarts import kill_and_wait
from tests.e2e.upgrades import AGENT, CONTROLLER, Cluster, released_cluster
from tests.support import release
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(900),
    pytest.mark.skipif(release.why_not() is not None, reason=release.why_not() or ""),
]


async def there_and_back(cluster: Cluster, *order: str) -> None:
    async with cluster.watched():
        for program in order:
            await cluster.replace(program, released=False)
        await cluster.restore_manifests()
        for program in order:
            await cluster.replace(program, released=True)


async def test_the_first_release_with_the_controller_first(tmp_path: Path) -> None:
    async with released_cluster(tmp_path / "installation") as cluster:
        await there_and_back(cluster, CONTROLLER, AGENT)
        await asyncio.to_thread(kill_and_wait, cluster.lab, f"node-2/{AGENT}")
        await asyncio.to_thread(cluster.lab.remove_node, "node-2")
        assert [row for row in cluster.lab.status()["processes"] if "node-2" in row["name"]] == []


@pytest.mark.soak
async def test_the_latest_release_with_the_agents_first(tmp_path: Path) -> None:
    async with released_cluster(tmp_path / "installation", commit=release.LATEST) as cluster:

        async def stored_flows() -> set[str]:
            answer = await cluster.client.request("GET", "/apis/flow.antrea.io/v1alpha1/flows?limit=10000")
            return {flow["metadata"]["name"] for flow in answer.json()["items"]}

        for released in (False, True):
            before = await eventually(stored_flows, "flows are stored", ignoring=API_ERRORS)
            await cluster.restart("flow-aggregator", released)
            assert await eventually(stored_flows, "the aggregator answers", ignoring=API_ERRORS) >= before
        await there_and_back(cluster, AGENT, CONTROLLER)
