"""Join groups on the Node's interfaces, so that the kernel reports them to switches and routers."""

from __future__ import annotations

import errno
import resource
import socket
import struct
from collections.abc import Set
from contextlib import suppress

from agent.features.multicast.filters import ANY_SOURCE, Filter

Join = tuple[int, int] | tuple[int, int, Filter]  # interface index, group, and by default any source

_MCAST_BLOCK_SOURCE, _MCAST_JOIN_SOURCE_GROUP = 43, 46
_GROUP_SOURCE_REQ = struct.Struct("I0L" + 2 * "H2x4s120x")


class MembershipSockets:
    """Spreads memberships over sockets: net.ipv4.igmp_max_memberships limits each socket, to 20 by default.

    A socket has one source filter for each group. The methods block, and must not run concurrently.
    """

    def __init__(self) -> None:
        self._joined: dict[Join, socket.socket] = {}
        self._held: dict[socket.socket, set[tuple[int, int]]] = {}
        self._with_room: set[socket.socket] = set()
        _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
        with suppress(ValueError):  # the hard limit can exceed fs.nr_open
            resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))

    @property
    def joins(self) -> Set[Join]:
        return self._joined.keys()

    def join(self, joins: Set[Join]) -> None:
        """Add the missing memberships. Raises OSError."""
        for join in joins - self._joined.keys():
            while not self._try_join(join):
                pass

    def _try_join(self, join: Join) -> bool:
        holder = next((each for each in self._with_room if join[:2] not in self._held[each]), None)
        if holder is None:
            holder = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            self._with_room.add(holder)
            self._held[holder] = set()
        try:
            _add(holder, join)
        except OSError as error:
            _drop(holder, join)
            if error.errno != errno.ENOBUFS or not self._held[holder]:
                raise
            self._with_room.remove(holder)
            return False
        self._joined[join] = holder
        self._held[holder].add(join[:2])
        return True

    def retain(self, joins: Set[Join]) -> None:
        """Drop all other memberships."""
        for join in self._joined.keys() - joins:
            holder = self._joined.pop(join)
            _drop(holder, join)
            self._held[holder].remove(join[:2])
            self._with_room.add(holder)
        for holder in [each for each in self._with_room if not self._held[each]]:
            self._with_room.remove(holder)
            del self._held[holder]
            holder.close()


def filter_of(join: Join) -> Filter:
    return join[2] if len(join) == 3 else ANY_SOURCE


def repeat_leaves(joins: Set[Join]) -> None:
    """Make the kernel report again that these memberships have ended, unless another program has them."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as holder:
        for join in joins:
            with suppress(OSError):  # the router then lets the membership expire
                _add(holder, join)
            _drop(holder, join)


def _add(holder: socket.socket, join: Join) -> None:
    included, excluded = filter_of(join)
    if not included:
        holder.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, _request(join))
    option = _MCAST_JOIN_SOURCE_GROUP if included else _MCAST_BLOCK_SOURCE
    for source in included or excluded:
        addresses = socket.AF_INET, join[1].to_bytes(4), socket.AF_INET, source.to_bytes(4)
        holder.setsockopt(socket.IPPROTO_IP, option, _GROUP_SOURCE_REQ.pack(join[0], *addresses))


def _drop(holder: socket.socket, join: Join) -> None:
    with suppress(OSError):  # the join may have failed, or the interface may have been deleted
        holder.setsockopt(socket.IPPROTO_IP, socket.IP_DROP_MEMBERSHIP, _request(join))


def _request(join: Join) -> bytes:
    index, group = join[:2]
    return struct.pack("4s4xi", group.to_bytes(4), index)
