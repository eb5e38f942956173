"""Ports of loopback for servers that start later, or start again."""

from __future__ import annotations

import atexit
import socket
from collections import deque

_MOST = 256  # kept at a time; the oldest is let go
_held: deque[socket.socket] = deque()


def reserve() -> int:
    """A TCP port that refuses connections until a server listens there, which takes SO_REUSEADDR.

    It stays bound in this process: a port that is only looked at may be given to anybody the moment after."""
    held = socket.socket()
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind(("127.0.0.1", 0))
    _held.append(held)
    if len(_held) > _MOST:
        _held.popleft().close()
    return int(held.getsockname()[1])


@atexit.register
def _release() -> None:
    while _held:
        _held.pop().close()
