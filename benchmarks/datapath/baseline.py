"""The baseline: a Linux bridge on each node, VXLAN between the nodes, and NAT with nftables.

It has its own network namespaces, with the same underlay, addresses and MTU as the cluster.
"""

from __future__ import annotations

import json
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from benchmarks.datapath.network import EGRESS_IP, ENDPOINT_PORTS, HTTP_PORT, Host, Network
from lab.addressing import node_addresses
from lab.journal import Journal
from lab.nodes import netns, topology
from tests.support.ovs import unique


@asynccontextmanager
async def baseline_for(cluster: Network) -> AsyncIterator[Network]:
    with tempfile.TemporaryDirectory() as directory:
        journal = Journal(Path(directory, "journal"))
        try:
            yield await _build(cluster, journal)
        finally:
            await netns.remove_all(journal)


async def _build(cluster: Network, journal: Journal) -> Network:
    mtu = json.loads(cluster.client.run("ip", "-json", "link", "show", "eth0"))[0]["mtu"]
    outside, nodes = unique("baseline"), {index: unique("baseline") for index in (1, 2)}
    await topology.make_control(outside, journal, "ipv4", 1)

    async def add_node(index: int, peer: int) -> Host:
        name, addresses = nodes[index], node_addresses(index, "ipv4")
        await topology.make_node(outside, name, addresses, journal, "kernel")
        await topology.address_underlay(name, addresses, "kernel")
        tunnel = f"id 1 remote {cluster.nodes[peer - 1].ip} dstport 4789 noudpcsum nolearning"
        await netns.batch(
            name,
            f"""link add cni0 mtu {mtu} up type bridge
            address add 10.10.{index}.1/24 dev cni0
            link add vxlan0 mtu {mtu} up type vxlan {tunnel}
            address add 10.10.0.{index}/24 dev vxlan0
            route add 10.10.{peer}.0/24 via 10.10.0.{peer}
            """,
        )
        node = _host(name, addresses.underlay[0])
        node.run("nft", _rules(cluster))
        return node

    async def add_pod(index: int, port: str, ip: str) -> Host:
        name = unique("baseline")
        await netns.make(name, journal)
        peer = f"eth0 mtu {mtu} netns {name}"
        await netns.batch(nodes[index], f"link add {port} mtu {mtu} master cni0 up type veth peer {peer}\n")
        await netns.batch(
            name, f"link set eth0 up\naddress add {ip}/24 dev eth0\nroute add default via 10.10.{index}.1\n"
        )
        return _host(name, ip)

    network = Network(
        nodes=(await add_node(1, 2), await add_node(2, 1)),
        client=await add_pod(1, "client", cluster.client.ip),
        local=await add_pod(1, "server", cluster.local.ip),
        remote=await add_pod(2, "server", cluster.remote.ip),
        outside=_host(outside, cluster.outside.ip),
        service_ip=cluster.service_ip,
    )
    await netns.batch(nodes[1], f"route add {cluster.outside.ip} via 10.10.0.2\n")
    await netns.batch(nodes[2], f"address add {EGRESS_IP} dev eth0\n")
    return network


def _host(name: str, ip: str) -> Host:
    return Host(str(netns.path_of(name)), ip)


def _rules(cluster: Network) -> str:
    endpoints = f"{cluster.remote.ip}:{ENDPOINT_PORTS[0]}-{ENDPOINT_PORTS[-1]}"
    return f"""table ip baseline {{
        chain tunnel_in {{ type filter hook prerouting priority raw; udp dport 4789 notrack; }}
        chain tunnel_out {{ type filter hook output priority raw; udp dport 4789 notrack; }}
        chain services {{
            type nat hook prerouting priority dstnat
            ip daddr {cluster.service_ip} tcp dport {HTTP_PORT} dnat to {endpoints} random
            ip daddr {cluster.service_ip} dnat to {cluster.remote.ip}
        }}
        chain leaving {{
            type nat hook postrouting priority srcnat
            oifname eth0 ip saddr {cluster.client.ip} snat to {EGRESS_IP}
            oifname eth0 ip saddr 10.10.0.0/16 masquerade
        }}
    }}"""
