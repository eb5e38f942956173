"""Reserve loopback ports for servers that start or restart later."""

from __future__ import annotations

import atexit
import socket
from collections import deque

_MOST = 256  # concurrent reservations; the oldest is released first
_held: deque[socket.socket] = deque()


def reserve() -> int:
    """Reserve a TCP port that refuses connections until a server listens on it with SO_REUSEADDR.

    The port stays bound in this process, so the kernel cannot assign it to another socket.
    """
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
