"""The addresses of gateways inside WireGuard."""

from __future__ import annotations

import hashlib
from ipaddress import IPv4Address, IPv4Network

TUNNEL_RANGE = IPv4Network("248.0.0.0/6")  # part of the reserved class E


def tunnel_address(gateway_ip: IPv4Address) -> IPv4Address:
    """Return a gateway's address inside WireGuard. Every member derives the same one."""
    digest = int.from_bytes(hashlib.sha256(gateway_ip.packed).digest()[:4])
    return TUNNEL_RANGE[digest % TUNNEL_RANGE.num_addresses]
