"""Manage the veth pair that connects a Pod's network namespace to br-int.

These functions run in the netlink thread (``agent.host.netlink``): ``create_pair`` and ``delete`` in the
Node's namespace, the others in the Pod's.
"""

from __future__ import annotations

import errno
import ipaddress
import os
import socket
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Literal

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.host import ipv6
from agent.host.gateway import FAMILY, LinkNotFound, link_index
from agent.host.hostrules import HOST_ENDS
from agent.host.netlink import open_namespace
from agent.host.offload import Offloads
from agent.net.model import IPAddress, IPInterface

_IFA_F_NODAD = 0x02
_MAIN_TABLE = 254


class WrongInterface(Exception):
    """CNI CHECK found that the Pod's interface differs from what ADD configured."""


def create_pair(ipr: IPRoute, host_name: str, ifname: str, netns: str, pod_mac: str, mtu: int) -> str:
    """Create a veth pair with one end in ``netns``, and return the MAC of the host end.

    A pair left by an interrupted attempt is deleted first. Raises NetworkNamespaceGone, or OSError (EEXIST if
    the Pod has an ``ifname`` that the agent did not create).
    """
    delete(ipr, host_name)
    host_mac = (b"\x02" + os.urandom(5)).hex(":")  # locally administered
    fd = open_namespace(netns)
    try:
        ipr.link(
            "add",
            ifname=host_name,
            kind="veth",
            address=host_mac,
            mtu=mtu,
            peer={"ifname": ifname, "net_ns_fd": fd, "address": pod_mac, "mtu": mtu},
        )
    finally:
        os.close(fd)
    reserve_for_ovs(ipr, host_name)
    return host_mac


def reserve_for_ovs(ipr: IPRoute, host_name: str) -> None:
    """Keep the host stack from handling the frames of a host end, and bring it up. Raises LinkNotFound."""
    keep_kernel_out(host_name)
    ipr.link("set", index=link_index(ipr, host_name), group=HOST_ENDS, state="up")


def keep_kernel_out(host_name: str) -> None:
    """Set sysctls so that only OVS, not the host stack, handles frames that arrive on the host end.

    The userspace datapath only taps the device, so the kernel also gets each frame. It would answer ARP for
    the gateway IP with the host end's MAC and route the traffic past all policies (observed: Pods then reach
    peers through the gateway port, or not at all). The host end has no address or route, so rp_filter drops
    all IPv4 packets with a source address. agent.host.hostrules drops the rest, such as DHCP broadcasts, by
    link group.
    """
    for key, value in (
        (f"ipv4/conf/{host_name}/arp_ignore", "8"),
        (f"ipv4/conf/{host_name}/rp_filter", "1"),
        (f"ipv4/conf/{host_name}/forwarding", "0"),
        (f"ipv6/conf/{host_name}/accept_ra", "0"),
        (f"ipv6/conf/{host_name}/disable_ipv6", "1"),
    ):
        with suppress(OSError):  # a kernel without IPv6 has no such file, and then no such problem
            Path(f"/proc/sys/net/{key}").write_text(value)


def delete(ipr: IPRoute, host_name: str) -> bool:
    """Delete the veth pair and return whether it existed."""
    return _change(ipr, "del", host_name)


def set_state(ipr: IPRoute, host_name: str, state: Literal["up", "down"]) -> None:
    """Set the host end up or down, unless the runtime has deleted the sandbox."""
    _change(ipr, "set", host_name, state=state)


def rename(ipr: IPRoute, host_name: str, new_name: str) -> None:
    """Rename a host end, which is up afterwards. Raises LinkNotFound."""
    index = link_index(ipr, host_name)
    ipr.link("set", index=index, state="down")  # kernels before 6.2 rename only such a link
    ipr.link("set", index=index, ifname=new_name, state="up")


def _change(ipr: IPRoute, command: str, host_name: str, **attributes: str) -> bool:
    try:
        ipr.link(command, index=link_index(ipr, host_name), **attributes)
    except LinkNotFound:
        return False
    except NetlinkError as error:
        if error.code != errno.ENODEV:
            raise
    return True


def is_host_end(ipr: IPRoute, name: str) -> bool:
    """Return whether a device exists and is the host end of one of the agent's veth pairs."""
    links = (link for index in ipr.link_lookup(ifname=name) for link in ipr.get_links(index))
    return any(link.get(("linkinfo", "kind")) == "veth" and link.get("group") == HOST_ENDS for link in links)


def find_by_suffix(ipr: IPRoute, suffix: str) -> list[str]:
    """Return the host ends whose name ends in ``-suffix``, for a CNI DEL that lacks the Pod's name."""
    found = []
    for index, name in socket.if_nameindex():  # pyroute2 takes a millisecond to decode each link
        with suppress(NetlinkError):  # it is gone
            if name.endswith(f"-{suffix}") and ipr.get_links(index)[0].get(("linkinfo", "kind")) == "veth":
                found.append(name)
    return found


def configure(
    ipr: IPRoute,
    ifname: str,
    addresses: Sequence[IPInterface],
    gateways: Sequence[IPAddress],
    *,
    offloads: Offloads = Offloads.ALL,
    checksum_offload: bool = True,
) -> None:
    """Add the Pod interface's addresses, set its offloads, bring it up and add default routes.

    ``checksum_offload=False`` is the same as ``offloads=Offloads.NONE``.
    """
    index = link_index(ipr, ifname)
    if any(address.version == 6 for address in addresses):
        ipv6.switch_on("lo", ifname)  # the Pod also needs ::1
    for address in addresses:
        options = (
            {"flags": _IFA_F_NODAD}
            if address.version == 6
            else {"broadcast": str(address.network.broadcast_address)}
        )
        ipr.addr("add", index=index, address=str(address.ip), prefixlen=address.network.prefixlen, **options)
    (offloads if checksum_offload else Offloads.NONE).apply(ifname)
    ipr.link("set", index=index, state="up")
    for gateway in gateways:
        ipr.route("replace", family=FAMILY[gateway.version], dst="default", gateway=str(gateway), oif=index)


def check(
    ipr: IPRoute, ifname: str, mac: str, addresses: Sequence[IPInterface], gateways: Sequence[IPAddress]
) -> None:
    """Verify the Pod interface's MAC, state, addresses and routes for CNI CHECK. Raises WrongInterface."""
    found = ipr.link_lookup(ifname=ifname)
    if not found:
        raise WrongInterface(f"the pod has no interface {ifname}")
    index = found[0]
    (link,) = ipr.get_links(index)
    if (link.get("address") or "").lower() != mac.lower():
        raise WrongInterface(f"{ifname} has the MAC address {link.get('address')}, not {mac}")
    if not link["flags"] & 1:
        raise WrongInterface(f"{ifname} is down")
    present = {
        ipaddress.ip_interface(f"{message.get('address')}/{message['prefixlen']}")
        for message in ipr.get_addr(index=index)
    }
    for address in addresses:
        if address not in present:
            raise WrongInterface(f"{ifname} has no address {address}")
    for gateway in gateways:
        if not _has_default_route(ipr, index, gateway):
            raise WrongInterface(f"the pod has no default route through {gateway} on {ifname}")


def mac_address(ipr: IPRoute, ifname: str) -> str | None:
    """The MAC of a device, None where there is no such device."""
    found = ipr.link_lookup(ifname=ifname)
    if not found:
        return None
    (link,) = ipr.get_links(found[0])
    return str(link.get("address"))


def _has_default_route(ipr: IPRoute, index: int, gateway: IPAddress) -> bool:
    routes: Any = ipr.get_routes(family=FAMILY[gateway.version], table=_MAIN_TABLE)
    return any(
        message["dst_len"] == 0
        and message.get("oif") == index
        and message.get("gateway") is not None
        and ipaddress.ip_address(message.get("gateway")) == gateway
        for message in routes
    )
