"""Create VLAN sub-interfaces of the transport device for ExternalIPPools with ``subnetInfo.vlan``.

The ``routes`` module adds the routes to their gateways. All functions block; call them in the netlink thread.
"""

from __future__ import annotations

import errno
import secrets
from collections.abc import Mapping

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.features.egress.hostips.devices import UP, Device, find_link, mac_of, settings_of, write_settings
from agent.features.egress.model import Subnet
from agent.net.wellknown import EGRESS_LINK


def link_of(subnet: Subnet | None) -> str:
    """Return the name of the network interface that holds this subnet's Egress IPs."""
    return f"antrea-ext.{subnet.vlan}" if subnet is not None and subnet.vlan else EGRESS_LINK


def vlan_link(ipr: IPRoute, name: str, transport: Mapping[int, Device], unique_mac: bool) -> Device:
    """Return the VLAN sub-interface, creating it if it is missing or has the wrong parent. Raises LookupError
    without a transport device or kernel VLAN support.
    """
    parent = transport.get(4) or transport.get(6)
    if parent is None:
        raise LookupError("no device has the node's transport address")
    found = find_link(ipr, name)
    if found is not None and found.get("link") != parent.index:
        ipr.link("del", index=found["index"])
        found = None
    mac = bytes((0x02, *secrets.token_bytes(5))) if unique_mac else parent.mac
    if found is None:
        vlan = int(name.rpartition(".")[2])
        try:
            ipr.link("add", ifname=name, kind="vlan", link=parent.index, vlan_id=vlan, address=mac.hex(":"))
        except NetlinkError as error:
            if error.code != errno.EOPNOTSUPP:
                raise
            raise LookupError("the kernel knows no VLANs, load its module 8021q") from error
        found = find_link(ipr, name)
        assert found is not None
    index, present = found["index"], mac_of(found.get("address"))
    if unique_mac == (present == parent.mac):  # an earlier agent was configured otherwise
        ipr.link("set", index=index, address=mac.hex(":"))
        present = mac
    write_settings(settings_of(name))
    if not found["flags"] & UP:
        ipr.link("set", index=index, state="up")
    return Device(index, name, present)
