"""Connections that share their buffers do not get into each other's way. The clients are those of Python's
ssl module; everything holds on asyncio's own event loop and on uvloop's."""

from __future__ import annotations

import asyncio
import gc
import os
import random
import re
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import uvloop
from aiohttp import web
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand

from apiserver.certificates import KeyPair, ServingTLS
from apiserver.connections.openssl import native
from apiserver.connections.tls import Buffers, TlsConnection
from apiserver.issuing import self_signed
from client.endpoint import tls_context
from tests.support.patience import stretched
from tests.support.waiting import eventually

LONG = 300_000  # bytes: many records, and more than is read at once


class Echo(asyncio.Protocol):
    """Sends back what it gets. ``hesitates``: it reads nothing for a moment after each piece."""

    def __init__(self, hesitates: bool = False) -> None:
        self.lost = asyncio.Event()
        self._hesitates = hesitates

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        assert self.transport.is_reading()
        self.transport.write(data)
        if self._hesitates:
            self.transport.pause_reading()
            asyncio.get_running_loop().call_soon(self.transport.resume_reading)

    def connection_lost(self, exc: Exception | None) -> None:
        self.lost.set()


class Server:
    """Accepts on loopback; all connections share one set of buffers."""

    def __init__(self, make: Callable[[], asyncio.Protocol]) -> None:
        self.connections: list[TlsConnection] = []
        self._make = make
        self.tls = ServingTLS(self_signed("x", ["localhost"]))
        self._buffers = Buffers()
        self._listening = socket.create_server(("127.0.0.1", 0))
        self._listening.setblocking(False)
        self.port = self._listening.getsockname()[1]

    async def run(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            accepted, _ = await loop.sock_accept(self._listening)
            connection = TlsConnection(self.tls.context, self._buffers, self._make, accepted)
            await loop.connect_accepted_socket(lambda made=connection: made, accepted)  # type: ignore[misc]
            self.connections.append(connection)

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection("127.0.0.1", self.port, ssl=tls_context(insecure=True))


@asynccontextmanager
async def serving(make: Callable[[], asyncio.Protocol]) -> AsyncIterator[Server]:
    server = Server(make)
    task = asyncio.create_task(server.run())
    try:
        yield server
    finally:
        task.cancel()
        for connection in server.connections:
            connection.abort()


@pytest.fixture(params=[asyncio.new_event_loop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def on_loop(request: pytest.FixtureRequest) -> Callable[[Awaitable[None]], None]:
    async def bounded(main: Awaitable[None]) -> None:
        async with asyncio.timeout(stretched(30)):
            await main

    def run(main: Awaitable[None]) -> None:
        with asyncio.Runner(loop_factory=request.param) as runner:
            runner.run(bounded(main))

    return run


async def echoed(server: Server, seed: int) -> None:
    """What a client sends comes back, whatever is done to its connection's neighbours."""
    text = random.Random(seed).randbytes(LONG)
    reader, writer = await server.connect()
    writer.write(text)
    assert await reader.readexactly(LONG) == text
    writer.close()


@pytest.mark.parametrize("hesitates", [False, True])
def test_many_connections_keep_their_bytes_apart(
    on_loop: Callable[[Awaitable[None]], None], hesitates: bool
) -> None:
    async def main() -> None:
        async with serving(lambda: Echo(hesitates)) as server:
            await asyncio.gather(*(echoed(server, seed) for seed in range(20)))

    on_loop(main())


def test_a_request_right_behind_a_large_body_gets_its_own_body(on_loop) -> None:
    """The first body pauses reading. aiohttp resumes from inside its parser, which is not reentrant."""

    async def measure(request):
        return web.Response(text=f"<{len(await request.read())} bytes>")

    def head(length):
        return b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % length

    async def main() -> None:
        async with serving(web.Server(measure, read_bufsize=1000)) as server:
            reader, writer = await server.connect()
            writer.write(head(5000) + bytes(5000))
            writer.write(head(7))
            await reader.readuntil(b"<5000 bytes>")
            writer.write(bytes(7))
            await reader.readuntil(b"<7 bytes>")
            writer.close()

    on_loop(main())


def test_whoever_breaks_the_protocol_ends_alone(on_loop: Callable[[Awaitable[None]], None]) -> None:
    async def main() -> None:
        async with serving(Echo) as server:
            honest = asyncio.gather(*(echoed(server, seed) for seed in range(5)))
            for seed in range(20):
                reader, writer = await server.connect()
                raw = socket.socket(fileno=socket.dup(writer.get_extra_info("socket").fileno()))
                raw.setblocking(False)
                noise = random.Random(seed).randbytes(500)
                await asyncio.get_running_loop().sock_sendall(raw, b"\x17\x03\x03\x01\x00" + noise)
                raw.close()
                with pytest.raises((ssl.SSLError, ConnectionError, asyncio.IncompleteReadError)):
                    await reader.readexactly(1)
                writer.close()
            await honest

    on_loop(main())


def test_what_was_written_before_the_end_arrives(on_loop: Callable[[Awaitable[None]], None]) -> None:
    class Farewell(Echo):
        def connection_made(self, transport: Any) -> None:
            transport.write(bytes(10 * LONG))
            transport.close()
            assert transport.is_closing()

    def read(port: int) -> int:  # in a thread, because uvloop's own client forgets the end of a long stream
        plain = socket.create_connection(("127.0.0.1", port))
        with tls_context(insecure=True).wrap_socket(plain) as secured:
            return sum(len(piece) for piece in iter(lambda: secured.recv(LONG), b""))

    async def main() -> None:
        async with serving(Farewell) as server:
            assert await asyncio.to_thread(read, server.port) == 10 * LONG

    on_loop(main())


def test_writing_is_paused_while_the_client_does_not_read(
    on_loop: Callable[[Awaitable[None]], None],
) -> None:
    events: list[str] = []

    class Careful(Echo):
        def connection_made(self, transport: Any) -> None:
            for _ in range(100):
                transport.write(bytes(LONG))
            assert transport.get_write_buffer_size() > 0

        def pause_writing(self) -> None:
            events.append("pause")

        def resume_writing(self) -> None:
            events.append("resume")

    async def main() -> None:
        async with serving(Careful) as server:
            reader, writer = await server.connect()
            await eventually(lambda: events)  # the server finishes the handshake after the client
            assert events == ["pause"]
            await reader.readexactly(100 * LONG)
            assert events == ["pause", "resume"]
            writer.close()

    on_loop(main())


def test_a_handshake_that_does_not_come_on_is_given_up(
    on_loop: Callable[[Awaitable[None]], None],
) -> None:
    async def main() -> None:
        async with serving(Echo) as server:
            silent = socket.create_connection(("127.0.0.1", server.port))
            noisy = socket.create_connection(("127.0.0.1", server.port))
            noisy.sendall(b"GET / HTTP/1.1\r\n\r\n")
            while len(server.connections) < 2:
                await asyncio.sleep(0)
            with pytest.raises(TimeoutError):
                await server.connections[0].established(0.05)
            with pytest.raises(ssl.SSLError):
                await server.connections[1].established(5)
            silent.close()
            noisy.close()

    on_loop(main())


def test_a_client_that_leaves_during_the_handshake_leaves_nothing_behind(
    on_loop: Callable[[Awaitable[None]], None],
) -> None:
    async def main() -> None:
        async with serving(Echo) as server:
            for farewell in (b"", b"\x16\x03\x01", b"GET / HTTP/1.1\r\n\r\n"):
                with socket.create_connection(("127.0.0.1", server.port)) as client:
                    while not server.connections:
                        await asyncio.sleep(0)
                    client.sendall(farewell)
                with pytest.raises(OSError, match=r"left during the handshake|SSL"):
                    await server.connections[0].established(5)
                server.connections.clear()

    gc.collect()
    gc.disable()  # nothing may wait for the collector: the controller exempts from it what there is
    try:
        on_loop(main())
        assert not [each for each in gc.get_objects() if isinstance(each, TlsConnection)]
    finally:
        gc.enable()


def change_keys(client: ssl.SSLObject, times: int) -> None:
    """Puts so many KeyUpdates (RFC 8446, section 4.6.3) before what the client sends next."""
    found = native(client)
    assert found is not None
    library, pointer = found
    for _ in range(times):
        assert library.SSL_key_update(pointer, 1) == 1  # the server has to change its own as well
        assert library.SSL_do_handshake(pointer) == 1


def test_clients_change_keys_now_and_then_but_do_not_keep_the_server_busy_with_it(
    on_loop: Callable[[Awaitable[None]], None],
) -> None:
    async def main() -> None:
        async with serving(Echo) as server:
            reader, writer = await server.connect()
            for times in (1, 2, 1):
                change_keys(writer.get_extra_info("ssl_object"), times)
                writer.write(b"hello")
                assert await reader.readexactly(5) == b"hello"
            change_keys(writer.get_extra_info("ssl_object"), 1000)
            writer.write(b"hello")
            with pytest.raises((ssl.SSLError, ConnectionError, asyncio.IncompleteReadError)):
                await reader.readexactly(5)
            writer.close()
            await echoed(server, 1)

    on_loop(main())


def record(secret: bytes, number: int, kind: int, text: bytes) -> bytes:
    """What a client sends as its record of this number (RFC 8446, section 5.2, TLS_AES_256_GCM_SHA384)."""

    def expand(label: bytes, length: int) -> bytes:
        info = length.to_bytes(2, "big") + bytes((6 + len(label),)) + b"tls13 " + label + b"\0"
        return HKDFExpand(hashes.SHA384(), length, info).derive(secret)

    nonce = int.from_bytes(expand(b"iv", 12), "big") ^ number
    head = b"\x17\x03\x03" + (len(text) + 17).to_bytes(2, "big")
    return head + AESGCM(expand(b"key", 32)).encrypt(nonce.to_bytes(12, "big"), text + bytes((kind,)), head)


def test_half_a_change_of_keys_ends_the_connection_and_harms_nobody_else(
    on_loop: Callable[[Awaitable[None]], None], tmp_path: Path
) -> None:
    """While OpenSSL waits for the other half it writes nothing: whoever sends to many must not fail there."""

    async def main() -> None:
        async with serving(Echo) as server:
            context = tls_context(insecure=True)
            context.keylog_filename = str(tmp_path / "keys")
            _, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=context)
            while not server.connections:
                await asyncio.sleep(0)
            (connection,) = server.connections
            await connection.established(5)
            assert writer.get_extra_info("cipher")[0] == "TLS_AES_256_GCM_SHA384"
            (secret,) = re.findall(r"CLIENT_TRAFFIC_SECRET_0 \w+ (\w+)", (tmp_path / "keys").read_text())
            half = record(bytes.fromhex(secret), 0, 22, b"\x18\0\0\x01")
            os.write(writer.get_extra_info("socket").fileno(), half)
            while not connection.is_closing():
                connection.offer(b"news")
                await asyncio.sleep(0)
            connection.write(b"more")
            await connection.get_protocol().lost.wait()  # type: ignore[attr-defined]
            writer.transport.abort()
            await echoed(server, 1)

    on_loop(main())


def test_a_certificate_changes_while_connections_are_open_and_one_without_its_key_changes_nothing(
    on_loop: Callable[[Awaitable[None]], None],
) -> None:
    first, second = self_signed("x", ["localhost"]), self_signed("x", ["localhost"])

    async def main() -> None:
        async with serving(Echo) as server:
            reader, writer = await server.connect()
            server.tls.reload(first)
            with pytest.raises(ssl.SSLError):
                server.tls.reload(KeyPair(second.certificate, first.key))
            await echoed(server, 1)
            writer.write(b"hello")
            assert await reader.readexactly(5) == b"hello"
            writer.close()

    on_loop(main())
