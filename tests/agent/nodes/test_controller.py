"""Which events of Nodes cost a look at the switch and the kernel, and which nodes are peers."""

from __future__ import annotations

import asyncio
import ipaddress
import json

from hypothesis import given
from hypothesis import strategies as st

from agent.core.nodes.controller import NodeController
from apis.kubernetes.nodes import decode
from client.watch import WatchFrame
from tests.agent.pipeline.nodes import NODE1


def event(name: str, cidr: str, heartbeat: str = "", **labels: str) -> WatchFrame:
    status = {
        "addresses": [{"type": "InternalIP", "address": "192.0.2.9"}],
        "conditions": [{"type": "Ready", "lastHeartbeatTime": heartbeat}],
    }
    node = {"metadata": {"name": name, "labels": labels}, "spec": {"podCIDRs": [cidr]}, "status": status}
    return WatchFrame("MODIFIED", json.dumps(node).encode())  # type: ignore[arg-type]


def controller() -> NodeController:
    return NodeController(NODE1, None, None, None)  # type: ignore[arg-type]


async def test_a_kubelets_sign_of_life_wakes_nobody() -> None:
    nodes = controller()
    await nodes.list_finished()
    await nodes.events([event("other", "10.77.2.0/24")])
    nodes._loop._due.clear()
    await nodes.events([event("other", "10.77.2.0/24", "later")])
    assert not nodes._loop._due
    await nodes.events([event("other", "10.77.3.0/24", "later")])
    assert nodes._loop._due


async def test_a_label_is_told_to_the_listeners_and_costs_no_look_at_switch_and_kernel() -> None:
    nodes, told = controller(), asyncio.Event()
    await nodes.list_finished()
    await nodes.events([event("other", "10.77.2.0/24")])
    nodes._loop._due.clear()
    nodes.on_change(told.set)
    told.clear()
    await nodes.events([event("other", "10.77.2.0/24", rack="7")])
    assert (told.is_set(), bool(nodes._loop._due)) == (True, False)


@given(st.lists(st.tuples(st.integers(0, 15), st.integers(20, 25)), max_size=9))
def test_a_node_is_a_peer_unless_its_pods_overlap_with_those_of_one_before(
    drawn: list[tuple[int, int]],
) -> None:
    cidrs = [ipaddress.ip_network(f"10.77.{third}.0/{length}", strict=False) for third, length in drawn]
    nodes, taken = controller(), list(NODE1.pod_cidrs)
    asyncio.run(nodes.events([event(f"other-{at}", str(cidr)) for at, cidr in enumerate(cidrs)]))
    for cidr in cidrs:
        if not any(map(cidr.overlaps, taken)):
            taken.append(cidr)
    assert [peer.pod_cidrs[0] for peer in asyncio.run(nodes.peers()).values()] == taken[1:]


def summary(name, cidr, **metadata):
    node = json.loads(event(name, cidr).object)
    node["metadata"] |= metadata
    return WatchFrame("MODIFIED", decode(json.dumps(node)).summary())


async def peers_after(*events):
    nodes = controller()
    await nodes.events(events)
    return list(await nodes.peers())


async def test_starting_agent_gives_a_duplicate_pod_cidr_to_the_older_node():
    newer = summary("a", "10.77.2.0/24", creationTimestamp="2026-02-01T00:00:00Z")
    older = summary("b", "10.77.2.0/24", creationTimestamp="2026-01-01T00:00:00Z")
    assert await peers_after(newer, older) == ["b"]


async def test_pod_cidr_that_contains_the_agents_address_gets_no_route():
    assert await peers_after(summary("a", "192.0.2.0/29"), summary("b", "10.77.2.0/24")) == ["b"]


async def test_unreadable_node_does_not_inherit_the_route_of_its_predecessor():
    assert await peers_after(summary("a", "10.77.2.0/24", uid="1"), summary("a", "invalid", uid="2")) == []
