"""Who answers for a port on a node: single rules by example, all together against a brute-force oracle."""

from __future__ import annotations

import random
from ipaddress import ip_address
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.core.services.objects import Port
from agent.core.services.slices import Slice, SliceEndpoint, SlicePort
from agent.features.proxy.endpoints import NodeTopology, chosen
from agent.features.proxy.model import Endpoint, Frontend, FrontendType

HERE = NodeTopology("here", "z1", frozenset({ip_address("10.0.0.9")}))
PORT = Port("web", "TCP", 80)
CLUSTER_IP = Frontend(FrontendType.CLUSTER_IP, ip_address("10.96.0.1"), 80)
LOCAL_CLUSTER_IP = Frontend(FrontendType.CLUSTER_IP, ip_address("10.96.0.1"), 80, local_only=True)
OUTSIDE = Frontend(FrontendType.LOAD_BALANCER, ip_address("192.0.2.1"), 80)
LOCAL_OUTSIDE = Frontend(FrontendType.LOAD_BALANCER, ip_address("192.0.2.1"), 80, local_only=True)
DIRECT = Frontend(FrontendType.LOAD_BALANCER, ip_address("192.0.2.1"), 80, direct_return=True)

LEAVING = {"ready": False, "terminating": True}
ENDED = {"ready": False, "serving": False, "terminating": True}
STARTING = {"ready": False, "serving": False}


def endpoint(number: int, node: str = "", **fields: Any) -> SliceEndpoint:
    return SliceEndpoint(ip_address(f"10.0.0.{number}"), node, **fields)


def part(*endpoints: SliceEndpoint, ports: tuple[SlicePort, ...] = (SlicePort("web", "TCP", 8080),)) -> Slice:
    return Slice("n/s", 4, ports, endpoints)


def numbers(endpoints: tuple[Endpoint, ...] | None) -> list[int] | None:
    return None if endpoints is None else [int(each.ip) & 0xFF for each in endpoints]


@pytest.mark.parametrize(
    ("endpoints", "cluster", "local"),
    [
        ([], [], []),
        ([endpoint(1, "here"), endpoint(2, "there")], [1, 2], [1]),
        ([endpoint(1, "here", **LEAVING), endpoint(2, "there")], [2], [1]),
        ([endpoint(1, "here", **LEAVING), endpoint(2, "there", **LEAVING)], [1, 2], [1]),
        ([endpoint(1, "here", **ENDED), endpoint(2, "there", **STARTING)], [], []),
        # Hints.
        ([endpoint(1, zones=("z1", "z3")), endpoint(2, "here", zones=("z2",))], [1], [2]),
        ([endpoint(1, zones=("z1",)), endpoint(2)], [1, 2], []),  # one has none
        ([endpoint(1, zones=("z2",)), endpoint(2, zones=("z3",))], [1, 2], []),  # none is for here
        ([endpoint(1, zones=("z1",)), endpoint(2, **STARTING)], [1], []),
        ([endpoint(1, zones=("z1",), **LEAVING), endpoint(2, zones=("z2",), **LEAVING)], [1, 2], []),
        ([endpoint(1, nodes=("here",)), endpoint(2, nodes=("there",))], [1, 2], []),  # without the gate
    ],
)
def test_rules(endpoints: list[SliceEndpoint], cluster: list[int], local: list[int]) -> None:
    found = chosen(PORT, 4, [OUTSIDE, LOCAL_CLUSTER_IP], [part(*endpoints)], HERE)
    assert tuple(map(numbers, found)) == (cluster, local)


def test_hints_for_nodes_go_before_those_for_zones() -> None:
    place = NodeTopology("here", "z1", same_node=True)
    near = endpoint(1, nodes=("here",), zones=("z2",)), endpoint(2, nodes=("there",), zones=("z1",))
    assert numbers(chosen(PORT, 4, [CLUSTER_IP], [part(*near)], place)[0]) == [1]
    far = endpoint(1, nodes=("there",), zones=("z2",)), endpoint(2, nodes=("there",), zones=("z1",))
    assert numbers(chosen(PORT, 4, [CLUSTER_IP], [part(*far)], place)[0]) == [2]


@pytest.mark.parametrize(
    ("frontends", "cluster", "local"),
    [
        ([CLUSTER_IP], True, False),
        ([LOCAL_CLUSTER_IP], False, True),
        ([CLUSTER_IP, OUTSIDE], True, False),
        ([LOCAL_CLUSTER_IP, LOCAL_OUTSIDE], True, True),  # clients of this node reach all of them
        ([CLUSTER_IP, DIRECT], True, True),
    ],
)
def test_lists_that_no_frontend_needs_are_left_out(
    frontends: list[Frontend], cluster: bool, local: bool
) -> None:
    found = chosen(PORT, 4, frontends, [part()], HERE)
    assert found == (() if cluster else None, () if local else None)


def test_ports_are_found_by_name_and_protocol() -> None:
    named = (SlicePort("web", "UDP", 1), SlicePort("other", "TCP", 2), SlicePort("web", "TCP", 3))
    # Pods that call different ports by one name are in different slices.
    slices = [part(endpoint(1), ports=named), part(endpoint(2), ports=(SlicePort("web", "TCP", 4),))]
    found, _ = chosen(PORT, 4, [CLUSTER_IP], slices, HERE)
    assert found is not None
    assert [(str(each.ip), each.port) for each in found] == [("10.0.0.1", 3), ("10.0.0.2", 4)]


def test_where_an_endpoint_is() -> None:
    endpoints = endpoint(1, "here"), endpoint(2, "there"), endpoint(3), endpoint(9, "there")
    found, _ = chosen(PORT, 4, [CLUSTER_IP], [part(*endpoints)], HERE)
    assert found is not None
    assert [(each.local, each.remote) for each in found] == [
        (True, False), (False, True), (False, False), (False, False),
    ]  # fmt: skip


# All together.

NAMES = st.sampled_from(["here", "there", ""])
HINTS = st.sampled_from([(), ("z1",), ("z2",), ("z1", "z2")])
NODE_HINTS = st.sampled_from([(), ("here",), ("there",)])
ENDPOINTS = st.builds(
    SliceEndpoint,
    st.integers(1, 6).map(lambda number: ip_address(f"10.0.0.{number}")),
    NAMES,
    *[st.booleans()] * 3,
    HINTS,
    NODE_HINTS,
)
PORTS = st.lists(
    st.builds(SlicePort, st.sampled_from(["web", "x"]), st.sampled_from(["TCP", "UDP"]), st.integers(1, 2)),
    max_size=2,
).map(tuple)
SLICES = st.lists(
    st.builds(Slice, st.just("n/s"), st.just(4), PORTS, st.lists(ENDPOINTS, max_size=4).map(tuple)),
    max_size=3,
)
PLACES = st.builds(
    NodeTopology, st.just("here"), st.sampled_from(["", "z1", "z3"]), st.just(frozenset()), st.booleans()
)


def rank(each: SliceEndpoint) -> tuple[Any, ...]:
    better = each.ready, each.serving, each.terminating
    return each.node == "here", *better, each.zones, each.nodes, each.node


def oracle(slices: list[Slice], place: NodeTopology) -> tuple[set[Any], set[Any]]:
    """Rule by rule, over everything that the slices say."""
    said = [
        ((each.ip, port.port), each)
        for part in slices
        for port in part.ports
        if port.name == "web" and port.protocol == "TCP"
        for each in part.endpoints
    ]
    # Of several words on one endpoint the best counts.
    said = [(key, each) for key, each in said if rank(each) == max(rank(one) for k, one in said if k == key)]
    ready = [(key, each) for key, each in said if each.ready]
    leaving = [(key, each) for key, each in said if each.serving and each.terminating]
    for_node = [(key, each) for key, each in ready if "here" in each.nodes]
    for_zone = [(key, each) for key, each in ready if place.zone in each.zones]
    if not ready:
        cluster = leaving
    elif place.same_node and for_node and all(each.nodes for _, each in ready):
        cluster = for_node
    elif for_zone and all(each.zones for _, each in ready):
        cluster = for_zone
    else:
        cluster = ready
    local = [key for key, each in ready if each.node == "here"]
    return {key for key, _ in cluster}, set(local or [key for key, each in leaving if each.node == "here"])


@given(SLICES, PLACES, st.randoms())
def test_any_slices(slices: list[Slice], place: NodeTopology, order: random.Random) -> None:
    found = chosen(PORT, 4, [OUTSIDE, LOCAL_CLUSTER_IP], slices, place)
    cluster, local = oracle(slices, place)
    assert found[0] is not None
    assert found[1] is not None
    assert [{(each.ip, each.port) for each in some} for some in found if some is not None] == [cluster, local]
    assert (len(found[0]), len(found[1])) == (len(cluster), len(local))
    shuffled = order.sample(slices, len(slices))
    assert chosen(PORT, 4, [OUTSIDE, LOCAL_CLUSTER_IP], shuffled, place) == found
