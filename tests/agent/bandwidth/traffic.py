"""Measure traffic between network namespaces against a bandwidth limit."""

from __future__ import annotations

import select
import socket
import threading
import time
from contextlib import ExitStack
from typing import NamedTuple

from agent.features.bandwidth.flows import BURST_SECONDS, MIN_BURST
from tests.support.podnet import inside, udp_socket

FLOOD = 1_200_000  # bytes; several bursts


class Transfer(NamedTuple):
    received: int  # bytes
    seconds: float

    def is_within(self, rate: int) -> bool:
        """Return whether traffic arrived, and no more than ``rate`` bits per second allow."""
        return 0 < 8 * self.received <= rate * self.seconds + max(MIN_BURST * 1000, rate * BURST_SECONDS)


def flood_sockets(sender: socket.socket, address: tuple, *receivers: socket.socket) -> list[Transfer]:
    """Send datagrams in small batches, so that no queue overflows."""
    received, began = dict.fromkeys(receivers, 0), time.monotonic()
    for _ in range(FLOOD // 24_000):
        for _ in range(20):
            sender.sendto(bytes(1200), address)
        while ready := select.select(receivers, [], [], 0.01 if any(received.values()) else 1)[0]:
            for receiver in ready:
                received[receiver] += len(receiver.recv(2000))
    return [Transfer(size, time.monotonic() - began) for size in received.values()]


def flood(source: str, target: str, ip: str) -> Transfer:
    """Send UDP from one namespace to the address ``ip`` in another."""
    with udp_socket(source, "::" if ":" in ip else "0.0.0.0") as sender, udp_socket(target, ip) as receiver:
        return flood_sockets(sender, receiver.getsockname(), receiver)[0]


def stream(source: str, target: str, ip: str, size: int) -> Transfer:
    """Send ``size`` bytes over TCP from one namespace to the IPv4 address ``ip`` in another."""
    with ExitStack() as stack:
        with inside(target):
            listener = stack.enter_context(socket.create_server((ip, 0)))
        with inside(source):
            client = stack.enter_context(socket.create_connection(listener.getsockname(), 120))
        server = stack.enter_context(listener.accept()[0])
        server.settimeout(120)
        received, began = 0, time.monotonic()
        sending = threading.Thread(target=client.sendall, args=(bytes(size),))
        sending.start()
        stack.callback(sending.join)
        while received < size:
            data = server.recv(1 << 20)
            assert data, "the connection was closed"
            received += len(data)
        return Transfer(received, time.monotonic() - began)
