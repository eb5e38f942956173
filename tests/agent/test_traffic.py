"""By which way packets go to another node: it follows from the traffic mode and from the peer's subnet."""

from __future__ import annotations

import ipaddress
from dataclasses import replace

import pytest

from agent.net.model import RemoteNode, TrafficMode
from agent.net.traffic import Path, next_hop, path_to
from tests.agent.pipeline.nodes import DUAL, ip, network

ENCAP, NO_ENCAP, HYBRID = TrafficMode.ENCAP, TrafficMode.NO_ENCAP, TrafficMode.HYBRID
NODE = replace(DUAL, transport_subnets=(network("192.0.2.0/24"), network("2001:db8::/64")))
CIDRS = (network("10.77.2.0/24"), network("fd00:77:2::/64"))

NEAR = RemoteNode("near", (ip("192.0.2.2"), ip("2001:db8::2")), CIDRS)
FAR = RemoteNode("far", (ip("198.51.100.2"), ip("2001:db8:9::2")), CIDRS)
HALF = RemoteNode("half", (ip("192.0.2.3"), ip("2001:db8:9::3")), CIDRS)  # near in IPv4 alone
IPV4_ONLY = RemoteNode("ipv4-only", (ip("192.0.2.4"),), CIDRS)  # no IPv6 address to route to


@pytest.mark.parametrize(
    ("mode", "peer", "ipv4", "ipv6"),
    [
        (ENCAP, NEAR, Path.TUNNEL, Path.TUNNEL),
        (ENCAP, FAR, Path.TUNNEL, Path.TUNNEL),
        (NO_ENCAP, NEAR, Path.NEIGHBOUR, Path.NEIGHBOUR),
        (NO_ENCAP, FAR, Path.NETWORK, Path.NETWORK),
        (NO_ENCAP, HALF, Path.NEIGHBOUR, Path.NETWORK),
        (HYBRID, NEAR, Path.NEIGHBOUR, Path.NEIGHBOUR),
        (HYBRID, FAR, Path.TUNNEL, Path.TUNNEL),
        (HYBRID, HALF, Path.NEIGHBOUR, Path.TUNNEL),
        (HYBRID, IPV4_ONLY, Path.NEIGHBOUR, Path.TUNNEL),
    ],
)
def test_the_way(mode: TrafficMode, peer: RemoteNode, ipv4: Path, ipv6: Path) -> None:
    node = replace(NODE, traffic_mode=mode)
    assert [path_to(node, peer, cidr) for cidr in CIDRS] == [ipv4, ipv6]


def test_the_next_hop_is_the_neighbour_itself() -> None:
    assert [next_hop(NODE, NEAR, cidr) for cidr in CIDRS] == list(NEAR.transport_ips)
    assert next_hop(NODE, FAR, CIDRS[0]) is None


def test_a_node_with_a_host_route_for_a_subnet_has_no_neighbours() -> None:
    """As in clouds that give machines a /32: their network routes everything."""
    node = replace(NODE, traffic_mode=NO_ENCAP, transport_subnets=(ipaddress.ip_network("192.0.2.1/32"),))
    assert path_to(node, NEAR, CIDRS[0]) is Path.NETWORK
