"""The reset between the files that share a lab."""

from __future__ import annotations

import json

import pytest

from client.resources import EGRESSES, EXTERNAL_IP_POOLS, NETWORK_POLICIES, NODES, PODS
from lab import apply, pods
from lab.handle import Lab
from tests.e2e.test_cases import deny_all_ingress
from tests.e2e.test_egress import pool_and_egress
from tests.support.labreset import reset, snapshot

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("ipv4")]


async def test_reset_deletes_new_objects_from_the_api_and_the_nodes(lab: Lab) -> None:
    initial = await snapshot(lab)
    documents = [
        pods.namespace("left"),
        pods.pod("left/web", node="node-1"),
        deny_all_ingress("left").manifest,
    ]
    async with lab.client() as client:
        await apply.apply_all(client, [*documents, *pool_and_egress("web", "172.31.0.100")])
        await lab.wait_pods_ready(client, ["left/web"], 120)
        await reset(lab, initial, timeout=120)
        for resource in (PODS, NETWORK_POLICIES, EGRESSES, EXTERNAL_IP_POOLS):
            assert json.loads(await client.get(resource.path()))["items"] == []
    assert "web" not in lab.run_on_node("node-1", ["ovs-vsctl", "list-ports", "br-int"]).stdout


async def test_reset_fails_if_a_node_stays_cordoned(lab: Lab) -> None:
    initial = await snapshot(lab)
    async with lab.client() as client:
        await client.patch(NODES.path("node-2"), {"spec": {"unschedulable": True}})
        with pytest.raises(AssertionError, match="nodes/node-2"):
            await reset(lab, initial)
        await client.patch(NODES.path("node-2"), {"spec": {"unschedulable": None}})


async def test_reset_fails_if_a_process_is_stopped(lab: Lab) -> None:
    initial = await snapshot(lab)
    lab.stop_process("node-2/kubelet")
    with pytest.raises(AssertionError, match="node-2/kubelet"):
        await reset(lab, initial)
    lab.start_process("node-2/kubelet")
