"""Which routes a node wants to its peers' pods, by traffic mode (Antrea v2.7)."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agent.host.route_batch import Route
from agent.host.routes import desired_routes
from agent.net.model import TrafficMode
from tests.agent.pipeline.nodes import ip, network
from tests.agent.test_traffic import CIDRS, FAR, NEAR, NODE

GATEWAY, ETH0 = 7, 2  # indexes of devices
TUNNELLED = {
    Route(CIDRS[0], ip("10.77.2.1"), GATEWAY),
    Route(CIDRS[1], ip("fd00:77:2::1"), GATEWAY),
    Route(network("fd00:77:2::1/128"), None, GATEWAY),
}
DIRECT = {Route(CIDRS[0], ip("192.0.2.2"), ETH0), Route(CIDRS[1], ip("2001:db8::2"), ETH0)}


@pytest.mark.parametrize(
    ("mode", "near", "far"),
    [
        (TrafficMode.ENCAP, TUNNELLED, TUNNELLED),
        (TrafficMode.NO_ENCAP, DIRECT, set()),
        (TrafficMode.HYBRID, DIRECT, TUNNELLED),
    ],
)
def test_routes(mode: TrafficMode, near: set[Route], far: set[Route]) -> None:
    node = replace(NODE, traffic_mode=mode)
    assert desired_routes(node, [NEAR], GATEWAY, {4: ETH0, 6: ETH0}) == near
    assert desired_routes(node, [FAR], GATEWAY, {4: ETH0, 6: ETH0}) == far


def test_a_node_that_has_lost_its_address_keeps_its_routes() -> None:
    """An exception, not an empty answer: nothing is removed for it."""
    with pytest.raises(LookupError, match="IPv6 address"):
        desired_routes(replace(NODE, traffic_mode=TrafficMode.HYBRID), [NEAR], GATEWAY, {4: ETH0})
