"""List and destroy IP sets over netlink. The numbers are those of linux/netfilter/ipset/ip_set.h.

The image has no ipset program, and pyroute2 cannot list the sets without decoding all of their entries.
"""

from __future__ import annotations

import errno
import os
import socket
import time

from agent.host import netlink_framing as framing
from agent.host.dump import read_messages

RELEASE_TIMEOUT = 5.0  # seconds; nftables releases a set some time after the last rule that used it is gone

_DESTROY, _LIST = 0x603, 0x607
_PROTOCOL, _NAME, _FLAGS = 1, 2, 6
_BIG_ENDIAN = 0x4000  # a flag in an attribute's type
_REQUEST = bytes([socket.AF_INET, 0, 0, 0]) + framing.attribute(_PROTOCOL, bytes([6]))
_NAMES_ONLY = framing.attribute(_FLAGS | _BIG_ENDIAN, (2).to_bytes(4))
_IN_USE = 4100  # IPSET_ERR_BUSY


def find_ipsets(prefixes: str | tuple[str, ...]) -> list[str]:
    """Return the names of the sets that start with one of the prefixes. Blocks. Raises OSError."""
    try:
        messages = read_messages(_LIST, _REQUEST + _NAMES_ONLY, 4, framing.NETFILTER)
    except OSError as error:
        if error.errno in (errno.EINVAL, errno.EOPNOTSUPP):  # the kernel has no IP sets
            return []
        raise
    names = {os.fsdecode(attributes[_NAME].rstrip(b"\0")) for _, attributes in messages}
    return sorted(name for name in names if name.startswith(prefixes))


def remove_ipsets(prefixes: str | tuple[str, ...]) -> None:
    """Destroy the sets whose names start with one of the prefixes. Remove the rules that use them first.

    Blocks. Raises OSError.
    """
    deadline = time.monotonic() + RELEASE_TIMEOUT
    while in_use := [name for name in find_ipsets(prefixes) if not _destroy(name)]:
        if time.monotonic() > deadline:
            raise OSError(f"cannot destroy the IP sets {', '.join(in_use)}: delete the rules that use them")
        time.sleep(0.05)


def _destroy(name: str) -> bool:
    """Destroy a set. Return False if it is in use."""
    request = _REQUEST + framing.attribute(_NAME, os.fsencode(name) + b"\0")
    with framing.open_socket(framing.NETFILTER) as sock:
        sock.send(framing.message(_DESTROY, framing.REQUEST | framing.ACK, 1, request))
        code = framing.error_code(sock.recv(4096))
    if code not in (0, errno.ENOENT, _IN_USE):
        raise OSError(code, f"cannot destroy the IP set {name}: {os.strerror(code)}")
    return code != _IN_USE
