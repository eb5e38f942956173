"""Which ports the agent opens, and to whom."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent import config
from agent.features.hostnetwork.traffic import allowed_traffic
from agent.host.firewall.allowed import MAX_NODE_CIDRS, Port, covering_cidrs
from agent.net.model import IPAddress
from tests.agent.nodes.test_hostrules import CONFIG

ALWAYS = {Port("tcp", 10349), Port("tcp", 10350), Port("tcp", 10351, True), Port("udp", 10351, True)}
GENEVE = Port("udp", 6081, True)


@pytest.mark.parametrize(
    ("text", "tunnel", "ports"),
    [
        ("trafficEncapMode: noEncap", "geneve", {GENEVE}),
        ("{trafficEncapMode: noEncap, featureGates: {Egress: false}}", "", set()),
        ("tunnelType: gre", "gre", {Port("gre", 0, True)}),
        ("trafficEncryptionMode: wireGuard", "geneve", {GENEVE, Port("udp", 51820)}),
    ],
)
def test_ports_follow_the_configuration(tmp_path: Path, text: str, tunnel: str, ports: set[Port]) -> None:
    (tmp_path / "conf").write_text(text)
    settings = config.load(str(tmp_path / "conf"))
    node = replace(CONFIG, traffic_mode=settings.traffic_mode, tunnel_type=tunnel, egress=settings.egress)
    assert set(allowed_traffic(settings, node, []).ports) == ALWAYS | ports


@settings(max_examples=20)
@given(st.sets(st.ip_addresses(v=4), min_size=MAX_NODE_CIDRS - 2))
def test_cidrs_cover_all_nodes_and_are_exact_in_a_small_cluster(addresses: set[IPAddress]) -> None:
    cidrs = covering_cidrs(addresses)
    assert len(cidrs) <= MAX_NODE_CIDRS
    assert all(any(ip in cidr for cidr in cidrs) for ip in addresses)
    assert len(addresses) > MAX_NODE_CIDRS or sum(cidr.num_addresses for cidr in cidrs) == len(addresses)
