"""Manage the veth pair that connects a Pod's network namespace to br-int.

These functions run in the netlink thread (``agent.host.netlink``): those for the host end in the Node's
namespace, the others in the Pod's. Changes use raw netlink (``agent.host.links``). The functions that take an
``ipr`` without using it fit into jobs of ``Netlink.run``.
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

import msgspec
from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.host import ipv6, links
from agent.host.gateway import FAMILY, link_index
from agent.host.hostrules import HOST_ENDS
from agent.host.netlink import entered, open_namespace
from agent.host.offload import Offloads
from agent.host.route_batch import Route, change_routes
from agent.net.model import IPAddress, IPInterface

_STATIC = 4  # RTPROT_STATIC
_DEFAULT = {4: ipaddress.ip_network("0.0.0.0/0"), 6: ipaddress.ip_network("::/0")}
_MAIN_TABLE = 254


class WrongInterface(Exception):
    """CNI CHECK found that the Pod's interface differs from what ADD configured."""


class PodEndConfig(msgspec.Struct, frozen=True):
    """The desired state of the end in the Pod's namespace."""

    ifname: str
    addresses: Sequence[IPInterface]
    gateways: Sequence[IPAddress]
    offloads: Offloads
    route_mtu: int = 0  # of the default routes; 0 for the device's


def connect(host_name: str, netns: str, pod_mac: str, mtu: int, pod_end: PodEndConfig) -> str:
    """Create a veth pair, configure both ends, and return the MAC of the host end. See ``create_pair``."""
    host_mac = create_pair(None, host_name, pod_end.ifname, netns, pod_mac, mtu)
    with entered(netns):
        configure_pod_end(pod_end)
    return host_mac


def create_pair(ipr: IPRoute | None, host_name: str, ifname: str, netns: str, pod_mac: str, mtu: int) -> str:
    """Create a veth pair with one end in ``netns``, and return the MAC of the host end.

    A pair left by an interrupted attempt is deleted first. Raises NetworkNamespaceGone, or OSError (EEXIST if
    the Pod has an ``ifname`` that the agent did not create).
    """
    links.delete(host_name)
    host_mac = (b"\x02" + os.urandom(5)).hex(":")  # locally administered
    fd = open_namespace(netns)
    try:
        links.add_veth(host_name, host_mac, ifname, pod_mac, fd, mtu)
    except NetlinkError as error:
        reason = f"the kernel rejects a veth pair into {netns} with the MTU {mtu}: {os.strerror(error.code)}"
        if error.code == errno.EEXIST:
            reason = f"the Pod has a device {ifname} already. Check whether another CNI plugin creates it"
        raise OSError(error.code, reason) from error
    finally:
        os.close(fd)
    reserve_for_ovs(ipr, host_name)
    return host_mac


def reserve_for_ovs(ipr: IPRoute | None, host_name: str) -> None:
    """Keep the host stack from handling the frames of a host end, and bring it up. Raises LinkNotFound."""
    keep_kernel_out(host_name)
    links.change(link_index(ipr, host_name), "up", group=HOST_ENDS)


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
    return links.delete(host_name)


def set_state(ipr: IPRoute, host_name: str, state: Literal["up", "down"]) -> None:
    """Set the host end up or down, unless the runtime has deleted the sandbox."""
    links.set_state(host_name, state)


def rename(ipr: IPRoute, host_name: str, new_name: str) -> None:
    """Rename a host end, which is up afterwards. Raises LinkNotFound."""
    index = link_index(ipr, host_name)
    links.change(index, "down")  # kernels before 6.2 rename only such a link
    links.change(index, "up", name=new_name)


def is_host_end(ipr: IPRoute, name: str) -> bool:
    """Return whether a device exists and is the host end of one of the agent's veth pairs."""
    found = (link for index in ipr.link_lookup(ifname=name) for link in ipr.get_links(index))
    return any(link.get(("linkinfo", "kind")) == "veth" and link.get("group") == HOST_ENDS for link in found)


def find_by_suffix(ipr: IPRoute | None, suffix: str) -> list[str]:
    """Return the host ends whose name ends in ``-suffix``, for a CNI DEL that lacks the Pod's name."""
    return [name for _, name in socket.if_nameindex() if name.endswith(f"-{suffix}") and links.is_veth(name)]


def configure_pod_end(config: PodEndConfig) -> None:
    """Add the Pod interface's addresses, set its offloads, bring it up and add default routes."""
    index = link_index(None, config.ifname)
    if any(address.version == 6 for address in config.addresses):
        ipv6.switch_on("lo", config.ifname)  # the Pod also needs ::1
    for address in config.addresses:
        links.add_address(index, address)
    config.offloads.apply(config.ifname)
    links.change(index, "up")
    routes = [Route(_DEFAULT[via.version], via, index, config.route_mtu) for via in config.gateways]
    for code in change_routes("replace", routes, gateway=0, protocol=_STATIC):
        if code:
            raise NetlinkError(code)


def configure(
    ipr: IPRoute,
    ifname: str,
    addresses: Sequence[IPInterface],
    gateways: Sequence[IPAddress],
    *,
    offloads: Offloads = Offloads.ALL,
    checksum_offload: bool = True,
) -> None:
    """Like ``configure_pod_end``. ``checksum_offload=False`` is the same as ``offloads=Offloads.NONE``."""
    offloads = offloads if checksum_offload else Offloads.NONE
    configure_pod_end(PodEndConfig(ifname, addresses, gateways, offloads))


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
