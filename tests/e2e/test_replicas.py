"""Three controllers: one writes for all of them, and all give the same responses."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
import pytest_asyncio

from client.resources import CLUSTER_POLICIES, PODS
from client.rest import RestClient
from lab import apply, pods
from lab.handle import Lab
from tests.docs.reader import LabReader
from tests.e2e.latencylab import RTT, ignoring_pings, mesh, metrics, monitoring
from tests.support.lab import running_lab
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

WEB = {"podSelector": {"matchLabels": {"app": "web"}}}
POLICY = {
    "apiVersion": "crd.antrea.io/v1beta1",
    "kind": "ClusterNetworkPolicy",
    "metadata": {"name": "web"},
    "spec": {"priority": 5, "appliedTo": [WEB], "ingress": [{"action": "Drop", "from": [WEB]}]},
}
CONTROLPLANE = "/apis/controlplane.antrea.io/v1beta2"
STATS = "/apis/stats.antrea.io/v1alpha1/antreaclusternetworkpolicystats"
AT_ONCE = {"kind": "DeleteOptions", "apiVersion": "v1", "gracePeriodSeconds": 0}
MANY = 9  # requests, of which each of three replicas answers some


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("replicas", nodes=2, controllers=3, feature_gates={"NodeLatencyMonitor": True}) as lab:
        asyncio.run(prepare(lab))
        yield lab


async def prepare(lab: Lab) -> None:
    async with lab.client() as client:
        await apply.apply_all(client, [pods.pod("default/web-1", {"app": "web"}, node="node-1"), POLICY])
        await eventually(
            lambda: in_force(client, 1), "the policy is in force on the first node", ignoring=API_ERRORS
        )


@pytest_asyncio.fixture
async def client(lab: Lab) -> AsyncIterator[RestClient]:
    async with lab.client() as client:
        yield client


async def in_force(client: RestClient, nodes: int) -> bool:
    policy: dict[str, Any] = msgspec.json.decode(await client.get(CLUSTER_POLICIES.path("web")))
    status = policy.get("status") or {}
    counts = status.get("currentNodesRealized"), status.get("desiredNodesRealized")
    return status.get("phase") == "Realized" and counts == (nodes, nodes)


async def answers(client: RestClient, path: str) -> list[Any]:
    """What the replicas say, each by turns; one where they agree."""
    found: list[Any] = []
    for _ in range(MANY):
        answer = msgspec.json.decode(await client.get(path))
        answer["metadata"].pop("resourceVersion", None)
        if answer not in found:
            found.append(answer)
    return found


async def test_all_replicas_know_what_agents_have_told_one(lab: Lab, client: RestClient) -> None:
    await apply.apply_all(client, [pods.pod("default/web-2", {"app": "web"}, node="node-2")])
    await eventually(lambda: in_force(client, 2), "the status counts both nodes", ignoring=API_ERRORS)
    [policy] = msgspec.json.decode(await client.get(f"{CONTROLPLANE}/networkpolicies"))["items"]
    uid = policy["metadata"]["name"]
    traffic = {"packets": 3, "bytes": 300, "sessions": 1}
    for _ in range(MANY):
        summary = {
            "kind": "NodeStatsSummary",
            "apiVersion": "controlplane.antrea.io/v1beta2",
            "metadata": {"name": "node-1"},
            "antreaClusterNetworkPolicies": [{"networkPolicy": {"uid": uid}, "trafficStats": traffic}],
        }
        await client.create(f"{CONTROLPLANE}/nodestatssummaries", summary)

    async def agree(path: str) -> Any:
        found = await answers(client, path)
        return found[0] if len(found) == 1 else None

    async def all_counted() -> bool:
        found = await agree(STATS)
        return bool(found) and found["items"][0]["trafficStats"]["packets"] == 3 * MANY

    await eventually(all_counted, "each replica has the sum of all", ignoring=API_ERRORS)
    status = await eventually(
        lambda: agree(f"{CONTROLPLANE}/networkpolicies/{uid}/status"), "they agree", ignoring=API_ERRORS
    )
    assert [(node["nodeName"], node["generation"]) for node in status["nodes"]] == [
        ("node-1", 1),
        ("node-2", 1),
    ]
    await without_second(lab, client)


async def without_second(lab: Lab, client: RestClient) -> None:
    """The Pod of the second node goes, and nothing speaks of it any more."""
    [pod] = await lab.wait_pods_ready(client, ["default/web-2"])
    await client.delete(PODS.path("web-2", "default"), AT_ONCE)
    await eventually(lambda: in_force(client, 1), "the status counts one node", ignoring=API_ERRORS)

    def flows() -> str:
        return lab.run_on_node("node-1", ["ovs-ofctl", "-O", "OpenFlow15", "dump-flows", "br-int"]).stdout

    await eventually(lambda: f"nw_src={pod.ips[0]} " not in flows(), "the first node has forgotten it")


@pytest.mark.skipif(not shutil.which("kubectl"), reason="kubectl is not installed")
def test_the_latency_example_of_the_docs(lab: Lab, tmp_path: Path) -> None:
    LabReader(tmp_path, lab).follow("tasks/node-latency.md")


async def test_all_replicas_serve_latencies_dead_peers_and_deletions(lab: Lab, client: RestClient) -> None:
    """This test deletes node-2, so it comes last."""

    async def all_serve(expected: dict[str, dict[str, list[bool]]]) -> None:
        async def reachable() -> Any:
            return {
                node: {peer: [each.get(RTT, 0) > 0 for each in targets] for peer, targets in peers.items()}
                for node, peers in (await mesh(client)).items()
            }

        async def agree() -> bool:
            return (
                await reachable() == expected
                and [await reachable() for _ in range(MANY)] == [expected] * MANY
            )

        await eventually(agree, f"all replicas serve {expected}", timeout=90, ignoring=API_ERRORS)

    async def reports_are_empty() -> bool:
        return not any([any((await mesh(client)).values()) for _ in range(MANY)])

    healthy = {"node-1": {"node-2": [True]}, "node-2": {"node-1": [True]}}
    await eventually(
        reports_are_empty, "the previous monitor's results are gone", timeout=90, ignoring=API_ERRORS
    )
    async with monitoring(client):
        await all_serve(healthy)
        [first] = (await mesh(client))["node-1"]["node-2"]
        await eventually(
            lambda: metrics(lab).get("rtt_seconds"), "the latency is exported", ignoring=API_ERRORS
        )
        with ignoring_pings(lab, "node-2"):
            await all_serve(healthy | {"node-1": {"node-2": [False]}})
            found = metrics(lab)
        assert (found["peer_up"], "rtt_seconds" in found) == (0, False)
        assert 3 <= found["probes_lost_total"] < found["probes_total"]
        await all_serve(healthy)
        [later] = (await mesh(client))["node-1"]["node-2"]
        assert later["lastRecvTime"] > first["lastRecvTime"]
        lab.remove_node("node-2")
        await all_serve({"node-1": {}})
        await eventually(lambda: metrics(lab) == {}, "the peer's metrics are gone")
