"""Find the IPs that serve NodePorts (Antrea v2.7): all Node IPs or those in
``antreaProxy.nodePortAddresses``, except on the gateway, Egress and other special-purpose devices.
"""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Collection

from agent.host.dump import read_addresses
from agent.net.model import IPAddress, IPNetwork
from agent.net.wellknown import EGRESS_LINK, IPVS_LINK, VLAN_LINK

_OTHERS = {EGRESS_LINK, IPVS_LINK, "antrea-ingress0"}
_LOOPBACK6 = ipaddress.ip_address("::1")  # the kernel finds no way back to it for answers from elsewhere


def node_addresses(gateway_name: str, cidrs: Collection[IPNetwork] = ()) -> frozenset[IPAddress]:
    """Return the NodePort IPs, including 127.0.0.1. Runs in the netlink thread. Raises OSError."""
    ignored = {
        index
        for index, name in socket.if_nameindex()
        if name in _OTHERS or name == gateway_name or VLAN_LINK.fullmatch(name)
    }
    return frozenset(
        one.ip
        for one in read_addresses()
        if one.usable
        and one.device not in ignored
        and not (one.ip.is_link_local or one.ip == _LOOPBACK6)
        and (not cidrs or any(one.ip in cidr for cidr in cidrs if cidr.version == one.ip.version))
    )
