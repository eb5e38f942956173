"""The links that have external addresses, and the devices from which neighbours hear of them.

    antrea-egress0    DOWN, NOARP: its addresses belong to the host and nothing else follows from them, no
                      route and no packet. So the host accepts tunnel packets to them, and answers to what
                      left with them.
    antrea-ext.VLAN   a sub-interface of the transport device, for addresses of another VLAN

Names and settings are upstream's. What has these names is the agent's, also when an earlier agent made it;
all other links are left alone. Everything here blocks: it is for the netlink thread.
"""

from __future__ import annotations

import errno
import re
import secrets
import socket
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec
from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.egress.model import Subnet
from agent.hostips.dump import HostAddress
from agent.model import NodeConfig
from agent.nodes.hostwatch import is_set

EGRESS_LINK = "antrea-egress0"
VLAN_LINK = re.compile(r"antrea-ext\.[0-9]+")

_UP: int = 0x1
_NOARP: int = 0x80
_SETTINGS = (
    ("ipv4", "promote_secondaries", "1"),  # one address goes without the others of its subnet
    ("ipv6", "disable_ipv6", "0"),
)
_VLAN_SETTINGS = (
    ("ipv4", "rp_filter", "2"),  # answers may come from where the main table would not send the question
    ("ipv6", "accept_ra", "0"),  # no addresses and default routes of that VLAN's routers
)


class Device(msgspec.Struct, frozen=True):
    """From where neighbours hear of addresses."""

    index: int
    name: str
    mac: bytes  # empty where the device has none, like a tunnel's: it has no neighbours either


def link_of(subnet: Subnet | None) -> str:
    """The link that has the addresses of a subnet."""
    return f"antrea-ext.{subnet.vlan}" if subnet is not None and subnet.vlan else EGRESS_LINK


def transport_of(ipr: IPRoute, node: NodeConfig, addresses: Iterable[HostAddress]) -> dict[int, Device]:
    """The devices that have the node's transport addresses now, by IP version; never antrea-gw0."""
    with suppress(OSError):
        gateway = socket.if_nametoindex(node.gateway_name)
        addresses = [address for address in addresses if address.device != gateway]
    found = {one.ip.version: one.device for one in addresses if one.ip in node.transport_ips}
    return {version: _device(ipr, index) for version, index in found.items()}


def _device(ipr: IPRoute, index: int) -> Device:
    (link,) = ipr.link("get", index=index)
    return Device(index, str(link.get("ifname")), _bytes(link.get("address")))


def egress_link(ipr: IPRoute, node: NodeConfig, transport: Mapping[int, Device]) -> Device:
    """Made where it is missing.

    The userspace datapath of Open vSwitch takes a tunnel packet off the underlay only if its destination MAC
    is that of the link which has the destination address (``ovs-appctl tnl/ports/show -v``). Packets arrive
    with the transport device's, so the link has the same there. It never sends anything.
    """
    mac = None
    if node.userspace_datapath:
        mac = next((device.mac for device in transport.values()), None)
    found = _find(ipr, EGRESS_LINK)
    if found is None:
        try:
            ipr.link("add", ifname=EGRESS_LINK, kind="dummy", flags=_NOARP, change=_NOARP)
        except NetlinkError as error:
            if error.code != errno.EOPNOTSUPP:
                raise
            # A kernel without dummy devices: a bridge without members does the same.
            ipr.link("add", ifname=EGRESS_LINK, kind="bridge", flags=_NOARP, change=_NOARP)
        found = _find(ipr, EGRESS_LINK)
        assert found is not None
    _set(settings_of(EGRESS_LINK))
    index, present = found["index"], _bytes(found.get("address"))
    if found["flags"] & _UP or not found["flags"] & _NOARP:
        ipr.link("set", index=index, flags=_NOARP, change=_UP | _NOARP)
    if mac and mac != present:
        ipr.link("set", index=index, address=_text(mac))
        present = mac
    return Device(index, EGRESS_LINK, present)


def vlan_link(ipr: IPRoute, name: str, transport: Mapping[int, Device], unique_mac: bool) -> Device:
    """Made where it is missing, or of another transport device. Raises LookupError without one, and where the
    kernel has no such links."""
    parent = transport.get(4) or transport.get(6)
    if parent is None:
        raise LookupError("no device has the node's transport address")
    found = _find(ipr, name)
    if found is not None and found.get("link") != parent.index:
        ipr.link("del", index=found["index"])
        found = None
    mac = bytes((0x02, *secrets.token_bytes(5))) if unique_mac else parent.mac
    if found is None:
        vlan = int(name.rpartition(".")[2])
        try:
            ipr.link("add", ifname=name, kind="vlan", link=parent.index, vlan_id=vlan, address=_text(mac))
        except NetlinkError as error:
            if error.code != errno.EOPNOTSUPP:
                raise
            raise LookupError("the kernel knows no VLANs, load its module 8021q") from error
        found = _find(ipr, name)
        assert found is not None
    index, present = found["index"], _bytes(found.get("address"))
    if unique_mac == (present == parent.mac):  # an earlier agent was configured otherwise
        ipr.link("set", index=index, address=_text(mac))
        present = mac
    _set(settings_of(name))
    if not found["flags"] & _UP:
        ipr.link("set", index=index, state="up")
    return Device(index, name, present)


def _find(ipr: IPRoute, name: str) -> Any:
    try:
        (found,) = ipr.link("get", ifname=name)
    except NetlinkError as error:
        if error.code != errno.ENODEV:
            raise
        return None
    return found


def settings_of(link: str) -> dict[str, str]:
    """What one of the agent's links needs, below /proc/sys."""
    wanted = _SETTINGS if link == EGRESS_LINK else (*_SETTINGS, *_VLAN_SETTINGS)
    return {f"net/{family}/conf/{link}/{key}": value for family, key, value in wanted}


def _set(settings: Mapping[str, str]) -> None:
    """A container may have /proc/sys read-only, and a host no IPv6: what the settings are for is rare."""
    for key, value in settings.items():
        if not is_set(key, value):
            with suppress(OSError):
                Path("/proc/sys", key).write_text(value)


def _bytes(mac: str | None) -> bytes:
    return bytes.fromhex((mac or "").replace(":", ""))


def _text(mac: bytes) -> str:
    return mac.hex(":")
