"""Read the index and state of network devices. An ioctl takes microseconds, and pyroute2 a millisecond."""

from __future__ import annotations

import errno
import fcntl
import socket
import struct
from collections.abc import Iterable
from typing import NamedTuple

_SIOCGIFFLAGS, _SIOCGIFINDEX = 0x8913, 0x8933
_IFF_UP = 0x1


class LinkState(NamedTuple):
    ifindex: int
    is_up: bool  # set up by an administrator; it may still have no carrier


def link_states(names: Iterable[str]) -> dict[str, LinkState]:
    """Return those of the devices that exist in the calling thread's network namespace. Raises OSError."""
    found = {}
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        for name in names:
            request = struct.pack("16s24x", name.encode())
            try:
                (index,) = struct.unpack_from("i", fcntl.ioctl(sock, _SIOCGIFINDEX, request), 16)
                (flags,) = struct.unpack_from("H", fcntl.ioctl(sock, _SIOCGIFFLAGS, request), 16)
            except OSError as error:
                if error.errno != errno.ENODEV:
                    raise
            else:
                found[name] = LinkState(index, bool(flags & _IFF_UP))
    return found
