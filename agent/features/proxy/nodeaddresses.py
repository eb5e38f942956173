"""Find the IPs that serve NodePorts (Antrea v2.7): all Node IPs or those in
``antreaProxy.nodePortAddresses``, except on the gateway, Egress and other special-purpose devices.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection

from agent.host.localaddresses import Role, local_addresses
from agent.net.model import IPAddress, IPNetwork

_LOOPBACK6 = ipaddress.ip_address("::1")  # the kernel finds no way back to it for answers from elsewhere


def node_addresses(gateway_name: str, cidrs: Collection[IPNetwork] = ()) -> frozenset[IPAddress]:
    """Return the NodePort IPs, including 127.0.0.1. Runs in the netlink thread. Raises OSError."""
    return frozenset(
        one.ip
        for one in local_addresses(Role.NODE | Role.LOOPBACK, gateway_name)
        if one.usable
        and not (one.ip.is_link_local or one.ip == _LOOPBACK6)
        and (not cidrs or any(one.ip in cidr for cidr in cidrs if cidr.version == one.ip.version))
    )


def node_subnets(gateway_name: str) -> frozenset[IPNetwork]:
    """Return the networks that the Node shares with other hosts. Blocks, and raises OSError."""
    return frozenset(
        ipaddress.ip_network((one.ip, one.prefix_length), strict=False)
        for one in local_addresses(Role.NODE, gateway_name)
        if one.prefix_length < one.ip.max_prefixlen
    )
