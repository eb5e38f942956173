"""Create the links that hold external IPs, and find the devices that announce them.

    antrea-egress0    DOWN, NOARP: makes IPs local without adding routes or sending packets, so the host
                      accepts tunnel packets and replies addressed to them
    antrea-ext.VLAN   a VLAN sub-interface of the transport device (``egress_vlans``)

Names and settings are upstream's. The agent owns all links with these names and no others. All functions
block; call them in the netlink thread.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

import msgspec
from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.host import gateway
from agent.host.dump import HostAddress
from agent.net.model import NodeConfig
from agent.net.wellknown import EGRESS_LINK

UP: int = 0x1
_NOARP: int = 0x80
_SETTINGS = (
    ("ipv4", "promote_secondaries", "1"),  # deleting an address keeps the others of its subnet
    ("ipv6", "disable_ipv6", "0"),
)
_VLAN_SETTINGS = (
    ("ipv4", "rp_filter", "2"),  # loose mode: the main table may route the peer elsewhere
    ("ipv6", "accept_ra", "0"),  # no addresses and default routes of that VLAN's routers
)


class Device(msgspec.Struct, frozen=True):
    """A network device from which IPs are announced."""

    index: int
    name: str
    mac: bytes  # empty for layer 3 devices such as tunnels


def transport_of(ipr: IPRoute, node: NodeConfig, addresses: Iterable[HostAddress]) -> dict[int, Device]:
    """The devices that have the node's transport addresses now, by IP version; never antrea-gw0."""
    with suppress(OSError):
        excluded = socket.if_nametoindex(node.gateway_name)
        addresses = [address for address in addresses if address.device != excluded]
    found = {one.ip.version: one.device for one in addresses if one.ip in node.transport_ips}
    return {version: _device(ipr, index) for version, index in found.items()}


def _device(ipr: IPRoute, index: int) -> Device:
    (link,) = ipr.link("get", index=index)
    return Device(index, str(link.get("ifname")), mac_of(link.get("address")))


def egress_link(ipr: IPRoute, node: NodeConfig, transport: Mapping[int, Device]) -> Device:
    """Return antrea-egress0, creating it if needed.

    The OVS userspace datapath decapsulates a packet only if its destination MAC is that of the link with the
    destination IP (``ovs-appctl tnl/ports/show -v``). So there the link copies the transport device's MAC. It
    never sends anything.
    """
    mac = next((device.mac for device in transport.values()), None) if node.userspace_datapath else None
    found = find_link(ipr, EGRESS_LINK)
    if found is None:
        try:
            ipr.link("add", ifname=EGRESS_LINK, kind="dummy", flags=_NOARP, change=_NOARP)
        except NetlinkError as error:
            if error.code != errno.EOPNOTSUPP:
                raise
            # A kernel without dummy devices: a bridge without members does the same.
            ipr.link("add", ifname=EGRESS_LINK, kind="bridge", flags=_NOARP, change=_NOARP)
        found = find_link(ipr, EGRESS_LINK)
        assert found is not None
    write_settings(settings_of(EGRESS_LINK))
    index, present = found["index"], mac_of(found.get("address"))
    if found["flags"] & UP or not found["flags"] & _NOARP:
        ipr.link("set", index=index, flags=_NOARP, change=UP | _NOARP)
    if mac and mac != present:
        ipr.link("set", index=index, address=mac.hex(":"))
        present = mac
    return Device(index, EGRESS_LINK, present)


def find_link(ipr: IPRoute, name: str) -> Any:
    try:
        (found,) = ipr.link("get", ifname=name)
    except NetlinkError as error:
        if error.code != errno.ENODEV:
            raise
        return None
    return found


def settings_of(link: str) -> dict[str, str]:
    """Return the sysctls that an Egress link needs, as paths below /proc/sys."""
    wanted = _SETTINGS if link == EGRESS_LINK else (*_SETTINGS, *_VLAN_SETTINGS)
    return {f"net/{family}/conf/{link}/{key}": value for family, key, value in wanted}


def write_settings(settings: Mapping[str, str]) -> None:
    """Write sysctls, best effort: /proc/sys may be read-only or lack IPv6, and they rarely matter."""
    gateway.write_settings(settings)


def mac_of(mac: str | None) -> bytes:
    return bytes.fromhex((mac or "").replace(":", ""))
