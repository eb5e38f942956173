"""The gossip UDP socket, which decrypts incoming and encrypts outgoing packets."""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Callable, Iterable

from agent.features.egress.memberlist.losses import Losses
from agent.features.egress.memberlist.messages import Endpoint, Malformed
from agent.features.egress.memberlist.sealing import Keyring, Unreadable

_AT_ONCE = 50  # packets per event-loop iteration: about 3 ms
_BUFFER = 1 << 20  # receive buffer in bytes, for when the event loop stalls

Receive = Callable[[bytes, Endpoint, float], None]


class Datagrams:
    """The gossip UDP socket.

    It calls ``receive(payload, sender, time)`` for each packet, and ``done`` after each batch. ``receive``
    may raise Malformed.
    """

    def __init__(
        self, local: Endpoint, seal: Keyring, losses: Losses, receive: Receive, done: Callable[[], None]
    ) -> None:
        """Bind the socket. Raises OSError if the address is not local or the port is in use."""
        self._seal = seal
        self._losses = losses
        self._receive = receive
        self._done = done
        self._socket = socket.socket(
            socket.AF_INET6 if ":" in local[0] else socket.AF_INET, socket.SOCK_DGRAM
        )
        try:
            self._socket.setblocking(False)
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER)
            self._socket.bind(local)
        except OSError:
            self._socket.close()
            raise
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._socket, self._readable)

    def close(self) -> None:
        self._loop.remove_reader(self._socket)
        self._socket.close()

    def _readable(self) -> None:
        now = time.monotonic()
        for _ in range(_AT_ONCE):
            try:
                sealed, sender = self._socket.recvfrom(65535)
            except BlockingIOError:
                break
            except OSError:  # an ICMP error for an earlier packet
                continue
            try:
                contents = self._seal.open_packet(sealed, sender[0], now)
                self._receive(contents, (sender[0], sender[1]), now)
            except Unreadable:
                self._losses.unreadable(sender[0])
            except Malformed as error:
                self._losses.malformed(sender[0], error)
        self._done()

    def send(self, packets: Iterable[tuple[Endpoint, bytes]]) -> None:
        """Send packets without queueing or retrying. The failure detector handles unreachable peers."""
        now = time.monotonic()
        for receiver, contents in packets:
            try:
                self._socket.sendto(self._seal.close(contents, receiver[0], now), receiver)
            except OSError as error:
                self._losses.unsent(receiver[0], error)
