"""Limit imported state to connections that an Egress could have created.

Established connections skip policies, so an entry that leads to a Pod or a Node is never accepted.
"""

from __future__ import annotations

import socket
from collections.abc import Collection

from agent.core.nodes.objects import NodeFacts
from agent.features.egress.handover.protocol import Binding


class Scope:
    """An index of the cluster's Pod CIDRs and Node addresses."""

    def __init__(self, nodes: Collection[NodeFacts]) -> None:
        self._node_ips = {ip.packed for node in nodes for ip in (*node.node_ips, *node.transport_ips)}
        self._prefixes: dict[tuple[int, int], dict[int, str]] = {}  # by address length and host bits
        for node in nodes:
            for cidr in node.pod_cidrs:
                host_bits = cidr.max_prefixlen - cidr.prefixlen
                prefixes = self._prefixes.setdefault((cidr.max_prefixlen // 8, host_bits), {})
                prefixes[int(cidr.network_address) >> host_bits] = node.name

    def node_of_pod(self, packed: bytes) -> str | None:
        """Return the Node whose Pod CIDR contains the address."""
        for (length, host_bits), prefixes in self._prefixes.items():
            if length == len(packed) and (node := prefixes.get(int.from_bytes(packed) >> host_bits)):
                return node
        return None

    def allows(self, binding: Binding) -> bool:
        """Return whether this is a TCP or UDP connection from a Pod to an address outside the cluster."""
        return (
            binding.protocol in (socket.IPPROTO_TCP, socket.IPPROTO_UDP)
            and len(binding.source) == len(binding.destination) == len(binding.egress_ip)
            and self.node_of_pod(binding.source) is not None
            and self.node_of_pod(binding.destination) is None
            and binding.destination not in self._node_ips
            and binding.destination != binding.egress_ip
        )
