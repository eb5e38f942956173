"""Find the addresses that the Node or other plugins' Pods use, so that the agent does not allocate them.

The kernel is the source, because a plugin's own records go stale: once Antrea's configuration is first, the
runtime may send the DEL of that plugin's Pods to Antrea. Raw netlink keeps a query far below a millisecond.
"""

from __future__ import annotations

import errno
import ipaddress
import os
import socket
import struct
from collections.abc import Iterator

from agent.host import netlink_framing as framing
from agent.host.dump import Message, read_messages
from agent.host.gateway import FAMILY
from agent.host.hostrules import HOST_ENDS
from agent.net.model import IPAddress

_GET_LINK, _GET_ADDRESSES, _GET_ROUTE = 18, 22, 26  # RTM_GET*
_LINK = struct.Struct("=4xi8x")  # struct ifinfomsg, with the interface index
_ADDRESS_SIZE = 8  # struct ifaddrmsg
_LINK_INFO, _GROUP, _PEER_NAMESPACE, _KIND = 18, 27, 37, 1  # IFLA_*; the last is inside IFLA_LINKINFO
_ADDRESS, _LOCAL, _TARGET_NAMESPACE = 1, 2, 10  # IFA_*
_DESTINATION = 1  # RTA_DST
_FIB_MATCH = 0x2000  # RTM_F_FIB_MATCH: return the matching route as it is in the table


class ForeignAddresses:
    """Queries the calling thread's network namespace. Methods block, and raise OSError."""

    def __init__(self) -> None:
        self._ignored: set[int] = set()  # Antrea's veths and other kinds of device; indexes are not reused

    def of_pods(self) -> set[IPAddress]:
        """Return the addresses in the network namespaces to which other programs' veth pairs lead."""
        found = set()
        for namespace in set(self._namespaces()):
            request = bytes(_ADDRESS_SIZE) + framing.attribute(_TARGET_NAMESPACE, namespace)
            try:
                messages = read_messages(_GET_ADDRESSES, request, _ADDRESS_SIZE)
            except OSError as error:
                if error.errno not in (errno.EINVAL, errno.EACCES):  # it is gone, or outside a nested Node
                    raise
            else:
                found |= {ipaddress.ip_address(each.get(_LOCAL) or each[_ADDRESS]) for _, each in messages}
        return found

    def _namespaces(self) -> Iterator[bytes]:
        indexes = {index for index, _ in socket.if_nameindex()}
        self._ignored &= indexes
        for index in indexes - self._ignored:
            if (link := _query(_GET_LINK, _LINK.pack(index), _LINK.size)) is None:
                continue
            attributes = link[1]
            kind = framing.attributes(attributes.get(_LINK_INFO, b"")).get(_KIND)
            if kind != b"veth\0" or attributes.get(_GROUP) == struct.pack("=I", HOST_ENDS):
                self._ignored.add(index)
            elif _PEER_NAMESPACE in attributes:
                yield attributes[_PEER_NAMESPACE]

    def has_host_route(self, ip: IPAddress) -> bool:
        """Return whether the address has a route of its own, as the Node's and those of ptp's Pods do.

        This also finds a Pod whose sandbox has taken the address off its interface, as gVisor does.
        """
        request = framing.ROUTE.pack(FAMILY[ip.version], ip.max_prefixlen, 0, 0, 0, 0, 0, 0, _FIB_MATCH)
        route = _query(_GET_ROUTE, request + framing.attribute(_DESTINATION, ip.packed), framing.ROUTE.size)
        return route is not None and framing.ROUTE.unpack(route[0])[1] == ip.max_prefixlen


def _query(kind: int, request: bytes, fixed: int) -> Message | None:
    """Return one link or route, or None if there is no such link or no usable route."""
    code, body = framing.request(kind, 0, request)
    if code in (errno.ENOMEM, errno.ENOBUFS):
        raise OSError(code, os.strerror(code))
    return None if code else (body[:fixed], framing.attributes(body[fixed:]))
