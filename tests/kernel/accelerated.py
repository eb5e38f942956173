"""Checks of hostNetworkAcceleration. They reuse the lab of test_encryption.py."""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from agent.net.wellknown import FLOWTABLE
from lab.addressing import OUTSIDE
from tests.e2e.flowlab import Collector
from tests.e2e.test_flow_export import applied, manifest
from tests.kernel.encrypted import Cluster, connect, reaches
from tests.support.waiting import wait_until


def settings(collector: Collector) -> dict[str, Any]:
    return {
        "trafficEncryptionMode": "none",
        "trafficEncapMode": "noEncap",
        "ipsec": {},
        "hostNetworkMode": "nftables",
        "featureGates": {"FlowExporter": True, "NFTablesHostNetworkMode": True},
        "flowExporter": {
            "enable": True,
            "flowCollectorAddr": f"{OUTSIDE[4]}:{collector.server_address[1]}:tcp",
            "flowPollInterval": "1s",
            "activeFlowExportTimeout": "1s",
        },
    }


def answers(connection: socket.socket) -> bool:
    """Exchange one small packet in each direction; fragments would not be offloaded."""
    connection.sendall(b"?\n")
    return bool(connection.recv(100))


def has_flowtable(cluster: Cluster, node: str) -> bool:
    return FLOWTABLE in cluster.run(node, "nft list tables")


def is_offloaded(cluster: Cluster, connection: socket.socket) -> bool:
    """Use the connection, and return whether both nodes have offloaded it."""
    assert answers(connection)
    ports = f"sport={connection.getsockname()[1]} dport=80 "
    tables = (cluster.run(node, "cat /proc/net/nf_conntrack") for node in ("node-1", "node-2"))
    return all(any(ports in line and "[OFFLOAD]" in line for line in table.splitlines()) for table in tables)


@contextmanager
def offloaded_connections(cluster: Cluster) -> Iterator[list[socket.socket]]:
    """Yield a TCP connection from Pod a to Pod b in each family."""
    wait_until(lambda: has_flowtable(cluster, "node-1") and has_flowtable(cluster, "node-2"), timeout=180)
    wait_until(lambda: all(reaches(cluster.a, address) for address in cluster.b.ips), timeout=180)
    with ExitStack() as stack:
        connections = [stack.enter_context(connect(cluster.a, address)) for address in cluster.b.ips]
        wait_until(lambda: all(is_offloaded(cluster, each) for each in connections), timeout=180)
        yield connections


def check_forward_hook_is_skipped(cluster: Cluster, connection: socket.socket) -> None:
    wait_until(lambda: is_offloaded(cluster, connection), timeout=180)
    port = connection.getsockname()[1]
    chain = f"chain c {{ type filter hook forward priority 0; tcp sport {port} counter; }}"
    cluster.run("node-1", f"nft table inet test {{ {chain}; }}")
    assert answers(connection)
    assert "counter packets 0 " in cluster.run("node-1", "nft list table inet test")
    cluster.run("node-1", "nft delete table inet test")


def check_all_packets_are_exported(collector: Collector, connection: socket.socket) -> None:
    def exported() -> list[tuple[int, int]]:
        flows = collector.records("node-1", connection.getsockname()[1])
        return [(flow.packet_total_count, flow.reverse_packet_total_count) for flow in flows[-1:]]

    def counted_by_tcp() -> tuple[int, int]:
        return struct.unpack_from("=II", connection.getsockopt(socket.SOL_TCP, socket.TCP_INFO, 144), 136)

    for _ in range(10):
        assert answers(connection)
    wait_until(lambda: exported() == [counted_by_tcp()], lambda: (exported(), counted_by_tcp()), timeout=180)


def check_policies_apply(cluster: Cluster) -> None:
    spec = {"priority": 1, "appliedTo": [{"podSelector": {}}], "ingress": [{"action": "Drop"}]}
    with applied(cluster.lab, manifest("ClusterNetworkPolicy", "accelerated", spec)):
        wait_until(lambda: not any(reaches(cluster.a, address) for address in cluster.b.ips), timeout=180)
    wait_until(lambda: all(reaches(cluster.a, address) for address in cluster.b.ips), timeout=180)
