"""IPs that must not be used as external IPs: Node IPs and Pod CIDRs.

A pool may include them by mistake, for example by listing the Nodes' whole subnet. Assigning one to another
Node would disconnect its owner.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cached_property
from ipaddress import ip_network

from agent.core.nodes.objects import NodeFacts
from agent.features.egress.model import parse_ip

# The agent's virtual Service addresses and the two ends of the underlay device are in this range.
_AGENT_ADDRESSES = ip_network("169.254.0.240/28")


class ReservedIPs:
    """An immutable index of Node IPs and Pod CIDRs. Built lazily, possibly in a worker thread."""

    def __init__(self, nodes: Iterable[NodeFacts]) -> None:
        self._nodes = tuple(nodes)

    def by(self, text: str) -> str:
        """Describe the Node or Pod CIDR that owns the IP; return "" if it is free."""
        ip = parse_ip(text)
        for version, rest in self._sizes:
            if version == ip.version and (found := self._parts.get((version, rest, int(ip) >> rest))):
                return found
        return ""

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
    def _parts(self) -> dict[tuple[int, int, int], str]:
        """An index from (IP version, host bits, network prefix) to a description of the address's owner."""
        parts: dict[tuple[int, int, int], str] = {}
        for node in self._nodes:
            for cidr in node.pod_cidrs:
                rest = cidr.max_prefixlen - cidr.prefixlen
                parts[cidr.version, rest, int(cidr.network_address) >> rest] = f"a pod's on Node {node.name}"
            for ip in (*node.node_ips, *node.transport_ips):
                parts[ip.version, 0, int(ip)] = f"that of Node {node.name}"
        return parts

    @cached_property
    def _sizes(self) -> list[tuple[int, int]]:
        return sorted({(version, rest) for version, rest, _ in self._parts})
