"""Join groups on the Node's interfaces, so that the kernel reports them to switches and routers."""

from __future__ import annotations

import errno
import resource
import socket
import struct
from collections import Counter
from collections.abc import Set
from contextlib import suppress

Join = tuple[int, int]  # interface index and group


class MembershipSockets:
    """Spreads memberships over sockets: net.ipv4.igmp_max_memberships limits each socket, to 20 by default.

    The methods block, and must not run concurrently.
    """

    def __init__(self) -> None:
        self._joined: dict[Join, socket.socket] = {}
        self._counts = Counter[socket.socket]()
        self._with_room: set[socket.socket] = set()
        _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
        with suppress(ValueError):  # the hard limit can exceed fs.nr_open
            resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))

    def join(self, joins: Set[Join]) -> None:
        """Add the missing memberships. Raises OSError."""
        for join in joins - self._joined.keys():
            while not self._try_join(join):
                pass

    def _try_join(self, join: Join) -> bool:
        if not self._with_room:
            self._with_room.add(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        holder = next(iter(self._with_room))
        try:
            holder.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, _request(join))
        except OSError as error:
            if error.errno != errno.ENOBUFS or not self._counts[holder]:
                raise
            self._with_room.remove(holder)
            return False
        self._joined[join] = holder
        self._counts[holder] += 1
        return True

    def retain(self, joins: Set[Join]) -> None:
        """Drop all other memberships."""
        for join in self._joined.keys() - joins:
            holder = self._joined.pop(join)
            with suppress(OSError):  # the interface may have been deleted
                holder.setsockopt(socket.IPPROTO_IP, socket.IP_DROP_MEMBERSHIP, _request(join))
            self._counts[holder] -= 1
            self._with_room.add(holder)
        for holder in [each for each in self._with_room if not self._counts[each]]:
            self._with_room.remove(holder)
            del self._counts[holder]
            holder.close()


def _request(join: Join) -> bytes:
    index, group = join
    return struct.pack("4s4xi", group.to_bytes(4), index)
