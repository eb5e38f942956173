"""IPs that must not be used as external IPs: Node IPs and Pod CIDRs.

A pool may include them by mistake, for example by listing the Nodes' whole subnet. Assigning one to another
Node would disconnect its owner.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from functools import cached_property
from ipaddress import ip_network

from agent.core.nodes.objects import NodeFacts
from agent.features.egress.model import parse_ip

# The agent's virtual Service addresses and the two ends of the underlay device are in this range.
_AGENT_ADDRESSES = ip_network("169.254.0.240/28")


class AddressIndex:
    """Finds the Node to which a packed address belongs."""

    def __init__(self, nodes: Collection[NodeFacts]) -> None:
        self.node_ips = {
            ip.packed: node.name for node in nodes for ip in (*node.node_ips, *node.transport_ips)
        }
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


class ReservedIPs:
    """An immutable index of Node IPs and Pod CIDRs. Built lazily, possibly in a worker thread."""

    def __init__(self, nodes: Iterable[NodeFacts]) -> None:
        self._nodes = tuple(nodes)

    def by(self, text: str) -> str:
        """Describe the Node or Pod CIDR that owns the IP; return "" if it is free."""
        packed = parse_ip(text).packed
        if node := self._index.node_ips.get(packed):
            return f"that of Node {node}"
        return f"a pod's on Node {node}" if (node := self._index.node_of_pod(packed)) else ""

    def bars(self, text: str) -> str:
        """Return why the IP cannot be an Egress IP, or "" if it can."""
        ip = parse_ip(text)
        if ip.is_loopback:
            return "a loopback address"
        if ip.is_multicast:
            return "a multicast address"
        if ip.version == 6 and ip.is_link_local:  # Linux routes IPv4 link-local addresses, but not these
            return "a link-local address"
        if ip in _AGENT_ADDRESSES:
            return f"reserved for antrea-agent ({_AGENT_ADDRESSES})"
        return self.by(text)

    @cached_property
    def _index(self) -> AddressIndex:
        return AddressIndex(self._nodes)
