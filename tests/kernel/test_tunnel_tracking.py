"""The tunnel packets of Nodes are not connection-tracked. test_egress_handover.py sends those of Pods."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

import pytest

from agent.host.hostrules import TABLE, chains
from agent.host.nft import Table
from lab.handle import Lab
from tests.agent.hostnetwork.network import (
    NODE,
    NODE_CONFIG,
    PEER,
    POD,
    Network,
    connects,
    running_network,
    shell,
)
from tests.e2e.handover import TCP, MovingEgress, deliver, is_readable
from tests.support.podnet import udp_socket
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]

NODES = ("node-1", "node-2")
CONNTRACK = ("cat", "/proc/net/nf_conntrack")


def is_exempt(lab: Lab, node: str) -> bool:
    return "notrack_output" in lab.run_on_node(node, ["nft", f"list table {TABLE}"]).stdout


def tunnel_entries(lab: Lab) -> set[str]:
    tables = "".join(lab.run_on_node(node, CONNTRACK).stdout for node in NODES)
    return set(re.findall(r"src=\S+ dst=\S+ sport=\d+ dport=6081 ", tables))


def test_connections_leave_no_tunnel_entries_unless_the_firewall_needs_them(lab: Lab) -> None:
    with MovingEgress(lab, "untracked", ["172.31.0.158", "fd00:31::158"]) as egress:
        egress.create("node-1")
        client, server = egress.pods
        wait_until(lambda: all(is_exempt(lab, node) for node in NODES), timeout=120)
        before = tunnel_entries(lab)
        for address in server.ips:
            assert all(connects(client.netns, server.netns, address) for _ in range(50))
        egress.connect(TCP)
        assert tunnel_entries(lab) <= before

        chain = "type filter hook input priority 0; ct state new accept; udp dport 6081 drop;"
        lab.run_on_node("node-1", ["nft", f"table inet test {{ chain test {{ {chain} }}; }}"])
        try:
            wait_until(lambda: not is_exempt(lab, "node-1"), timeout=120)
            assert connects(client.netns, server.netns, server.ips[0])
            assert tunnel_entries(lab) - before
        finally:
            lab.run_on_node("node-1", ["nft", "delete table inet test"])
        wait_until(lambda: is_exempt(lab, "node-1"), timeout=120)


@pytest.fixture(scope="module")
def net() -> Iterator[Network]:
    """Yield a Node with VXLAN on port 8472, no fib expression, and another program's NAT rules."""
    config = replace(NODE_CONFIG, tunnel_type="vxlan", tunnel_port=8472, nft_fib=False, no_snat=True)
    other = """table inet other {
        chain in { type nat hook prerouting priority dstnat; udp dport 30053 dnat to :53; }
        chain out { type nat hook postrouting priority srcnat; iifname antrea-gw0 masquerade; }
    }"""
    with running_network() as made:
        made.node.run("nft", Table(TABLE).text(chains(config, [], track_tunnels=False)) + other)
        yield made


families = pytest.mark.parametrize(("pod", "node", "peer"), [*zip(POD, NODE, PEER, strict=True)], ids="46")


@families
def test_vxlan_on_another_port_is_not_tracked(net: Network, pod: str, node: str, peer: str) -> None:
    for host, remote, inner in ((net.node, peer, "10.9.0.1/24"), (net.outside, node, "10.9.0.2/24")):
        shell(
            host,
            f"ip link add vx up type vxlan id 0 remote {remote} dstport 8472; ip addr add {inner} dev vx",
        )
    try:
        assert all(connects(net.node.path, net.outside.path, "10.9.0.2") for _ in range(50))
        assert not re.findall(r"dport=8472 .UNREPLIED", net.node.run(*CONNTRACK))
    finally:
        for host in (net.node, net.outside):
            shell(host, "ip link del vx")


@families
def test_reply_to_a_client_on_the_tunnel_port_is_translated(
    net: Network, pod: str, node: str, peer: str
) -> None:
    with udp_socket(net.outside.path, peer, 8472) as client, udp_socket(net.node.path, node, 53) as server:
        client.connect((node, 30053))
        server.connect((peer, 8472))
        deliver(client, server)
        deliver(server, client)


@families
def test_other_programs_cannot_masquerade_to_the_tunnel_port(
    net: Network, pod: str, node: str, peer: str
) -> None:
    """Otherwise the server could reply with a tunnel packet."""
    with udp_socket(net.outside.path, peer) as server:
        for port in (8472, 8473):
            with udp_socket(net.pod.path, pod, port) as client:
                client.sendto(b"?", server.getsockname())
        wait_until(lambda: is_readable(server), timeout=120)
        assert server.recvfrom(1)[1][:2] == (node, 8473)
