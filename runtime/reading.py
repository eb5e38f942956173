"""Keep reading a socket from the event loop after a transient error."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable


def rearm_reader(sock: socket.socket, read: Callable[..., None], *arguments: object) -> None:
    """Register a ``loop.add_reader`` callback again after its socket has raised an error.

    Reading clears errors such as netlink's ENOBUFS or a packet socket's ENETDOWN, but libuv (uvloop) stops
    polling a descriptor that reports one.
    """
    loop = asyncio.get_running_loop()
    loop.remove_reader(sock.fileno())
    loop.add_reader(sock.fileno(), read, *arguments)
