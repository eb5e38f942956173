"""Create, change and delete network devices with raw netlink requests, a fifth of the cost of pyroute2's.

The functions block, and act in the calling thread's network namespace. Like pyroute2 they raise NetlinkError,
which ``Netlink`` converts to OSError.
"""

from __future__ import annotations

import errno
import ipaddress
import socket
import struct
from typing import Literal

from pyroute2.netlink.exceptions import NetlinkError

from agent.host import netlink_framing as framing
from agent.host.gateway import FAMILY
from agent.host.netlink_framing import attribute
from agent.net.model import IPAddress, IPInterface

_NEW_LINK, _DELETE_LINK, _GET_LINK, _SET_LINK, _NEW_ADDRESS, _DELETE_ADDRESS = range(16, 22)  # RTM_*
_MAC, _NAME, _MTU, _LINK_INFO, _GROUP, _NAMESPACE_FD = 1, 3, 4, 18, 27, 28  # IFLA_*
_KIND, _KIND_DATA = 1, 2  # IFLA_INFO_*
_PEER = 1  # VETH_INFO_PEER
_ADDRESS, _LOCAL, _BROADCAST, _LIFETIMES = 1, 2, 4, 6  # IFA_*
_NO_DAD = 0x02  # IFA_F_NODAD
_UP = 0x1  # IFF_UP
_CREATE_NEW = framing.CREATE | framing.EXCLUSIVE

_LINK = struct.Struct("=4xiII")  # struct ifinfomsg: index, flags, the flags to change
_NUMBER = struct.Struct("=I")


def add_veth(name: str, mac: str, peer_name: str, peer_mac: str, peer_namespace: int, mtu: int) -> None:
    """Create a veth pair whose peer is in the network namespace with the descriptor ``peer_namespace``."""

    def end(name: str, mac: str) -> bytes:
        packed = bytes.fromhex(mac.replace(":", ""))
        return _named(name) + attribute(_MAC, packed) + attribute(_MTU, _NUMBER.pack(mtu))

    peer = end(peer_name, peer_mac) + attribute(_NAMESPACE_FD, _NUMBER.pack(peer_namespace))
    info = attribute(_KIND, b"veth\0") + attribute(_KIND_DATA, attribute(_PEER, peer))
    _request(_NEW_LINK, end(name, mac) + attribute(_LINK_INFO, info), _CREATE_NEW)


def add_address(index: int, address: IPInterface) -> None:
    """Add an address to a device. An IPv6 address is usable at once, without duplicate address detection."""
    body = _address(index, address, address.network.prefixlen)
    if address.version == 4:
        body += attribute(_BROADCAST, address.network.broadcast_address.packed)
    _request(_NEW_ADDRESS, body, _CREATE_NEW)


def lease_address(index: int, ip: IPAddress, prefix_length: int, seconds: int) -> None:
    """Like ``add_address``, for an address that expires after ``seconds``. It renews an existing one."""
    body = _address(index, ip, prefix_length) + attribute(_LIFETIMES, struct.pack("=II8x", seconds, seconds))
    if ip.version == 4 and prefix_length < 31:
        subnet = ipaddress.ip_network((ip, prefix_length), strict=False)
        body += attribute(_BROADCAST, subnet.broadcast_address.packed)
    _request(_NEW_ADDRESS, body, framing.CREATE | framing.REPLACE)


def delete_address(index: int, ip: IPAddress, prefix_length: int) -> None:
    """Delete an address, if the device has it."""
    try:
        _request(_DELETE_ADDRESS, _address(index, ip, prefix_length))
    except NetlinkError as error:
        if error.code != errno.EADDRNOTAVAIL:
            raise


def _address(index: int, ip: IPAddress, prefix_length: int) -> bytes:
    head = framing.ADDRESS.pack(
        FAMILY[ip.version], prefix_length, _NO_DAD if ip.version == 6 else 0, 0, index
    )
    return head + attribute(_ADDRESS, ip.packed) + attribute(_LOCAL, ip.packed)


def change(index: int, state: Literal["up", "down"], *, group: int | None = None, name: str = "") -> None:
    """Set a device's state, and optionally its group and its name."""
    body = _LINK.pack(index, _UP if state == "up" else 0, _UP)
    if group is not None:
        body += attribute(_GROUP, _NUMBER.pack(group))
    if name:
        body += attribute(_NAME, name.encode() + b"\0")
    _request(_SET_LINK, body)


def set_state(name: str, state: Literal["up", "down"]) -> None:
    """Set a device up or down, if it exists."""
    _request_if_present(_SET_LINK, name, _UP if state == "up" else 0, _UP)


def delete(name: str) -> bool:
    """Delete a device, and return whether it existed."""
    return _request_if_present(_DELETE_LINK, name) is not None


def is_veth(name: str) -> bool:
    """Return whether a device exists and is an end of a veth pair."""
    link = _request_if_present(_GET_LINK, name) or b""
    info = framing.attributes(link[_LINK.size :]).get(_LINK_INFO, b"")
    return framing.attributes(info).get(_KIND) == b"veth\0"


def _named(name: str) -> bytes:
    return _LINK.pack(0, 0, 0) + attribute(_NAME, name.encode() + b"\0")


def _request_if_present(kind: int, name: str, flags: int = 0, mask: int = 0) -> bytes | None:
    try:
        index = socket.if_nametoindex(name)
    except OSError:
        return None
    try:
        return _request(kind, _LINK.pack(index, flags, mask))
    except NetlinkError as error:
        if error.code != errno.ENODEV:
            raise
        return None


def _request(kind: int, body: bytes, flags: int = 0) -> bytes:
    code, reply = framing.request(kind, flags, body)
    if code:
        raise NetlinkError(code)
    return reply
