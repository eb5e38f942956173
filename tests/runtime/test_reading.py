"""A socket that has raised an error is heard again, on the loop that the processes run on."""

from __future__ import annotations

import asyncio
import socket

import uvloop

from runtime.reading import rearm_reader
from tests.support.waiting import eventually


def test_a_reader_goes_on_after_an_error() -> None:
    """A datagram to a port where nobody listens comes back as an error of the sender's socket."""
    heard: list[bytes | str] = []

    def read(sock: socket.socket) -> None:
        try:
            heard.append(sock.recv(100))
        except ConnectionRefusedError:
            heard.append("refused")
            rearm_reader(sock, read, sock)

    async def scenario() -> None:
        with (
            socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as own,
            socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other,
        ):
            own.bind(("127.0.0.1", 0))
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as reserved:
                reserved.bind(("127.0.0.1", 0))
                there = reserved.getsockname()
            own.connect(there)
            own.setblocking(False)
            asyncio.get_running_loop().add_reader(own.fileno(), read, own)
            own.send(b"?")
            await eventually(lambda: heard)
            other.bind(there)
            other.sendto(b"!", own.getsockname())
            await eventually(lambda: len(heard) >= 2)
            asyncio.get_running_loop().remove_reader(own.fileno())

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(scenario())
    assert heard == ["refused", b"!"]
