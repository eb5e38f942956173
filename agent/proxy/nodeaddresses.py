"""At which addresses of the node NodePorts are reached (Antrea v2.7): all that it has, or those in
``antreaProxy.nodePortAddresses``, but for those that are on its devices for other purposes."""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Collection

from agent.hostips.devices import EGRESS_LINK
from agent.hostips.dump import read_addresses
from agent.hostips.egress_vlans import VLAN_LINK
from agent.hostips.links import FOREIGN
from agent.model import IPAddress, IPNetwork

_OTHERS = {EGRESS_LINK, FOREIGN, "antrea-ingress0"}
_LOOPBACK6 = ipaddress.ip_address("::1")  # the kernel finds no way back to it for answers from elsewhere


def node_addresses(gateway_name: str, cidrs: Collection[IPNetwork] = ()) -> frozenset[IPAddress]:
    """Those of now, 127.0.0.1 among them. For the netlink thread. Raises OSError."""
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
