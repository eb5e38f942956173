"""Validate Services and endpoints before load balancing.

Kubernetes accepts some invalid values, such as endpoint port 99999. One such object must not block the flows
of the others.
"""

from __future__ import annotations

from ipaddress import IPv6Address, ip_address, ip_network

from agent.net.model import IPAddress, IPNetwork

PROTOCOLS = frozenset(("TCP", "UDP", "SCTP"))


def address(text: str) -> IPAddress:
    """Parse an IP. Raises ValueError, also for an IPv6 zone, which could inject text into nftables."""
    ip = ip_address(text)
    if isinstance(ip, IPv6Address) and ip.scope_id is not None:
        raise ValueError(f"the address {text!r} has a zone, which only its own host would understand")
    return ip


def network(text: str) -> IPNetwork:
    """Parse a CIDR, allowing surrounding spaces and host bits as Kubernetes does. Raises ValueError."""
    return ip_network(text.strip(), strict=False)


def problem(protocol: str, port: int) -> str:
    """Return why the protocol or port is invalid, or an empty string."""
    if not 0 < port < 1 << 16:
        return f"port {port} is not between 1 and 65535"
    return "" if protocol in PROTOCOLS else f"protocol {protocol!r} is none of TCP, UDP and SCTP"
