"""IPFIX over TCP, TLS and UDP."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections import OrderedDict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from aggregator.certificates import Identity
from aggregator.pipeline import MAX_EXPORTERS, Pipeline
from apis.flow.ipfix.decoder import Decoder, message_length
from apis.flow.ipfix.elements import HEADER
from apis.flow.values import MalformedError
from runtime.errors import ConfigurationError

STALL_SECONDS = 30.0  # for a handshake, and for more of a message that has begun


@asynccontextmanager
async def collect_ipfix(
    pipeline: Pipeline, host: str, port: int, protocol: str, identity: Identity
) -> AsyncIterator[None]:
    """Raises ConfigurationError where the port cannot be had."""
    sock = _bind(host, port, socket.SOCK_DGRAM if protocol == "udp" else socket.SOCK_STREAM)
    collector: _Datagrams | _Streams
    if protocol == "udp":
        collector = _Datagrams(pipeline)
    else:
        collector = _Streams(pipeline, identity.mutual_tls() if protocol == "tls" else None)
    await collector.open(sock)
    try:
        yield
    finally:
        await collector.close()


def _bind(host: str, port: int, kind: int) -> socket.socket:
    ipv6 = ":" in host if host else socket.has_dualstack_ipv6()
    sock = socket.socket(socket.AF_INET6 if ipv6 else socket.AF_INET, kind)
    if ipv6:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    if kind == socket.SOCK_DGRAM:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
    else:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)  # finds nodes that have vanished
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 60)
    try:
        sock.bind((host, port))
    except OSError as error:
        sock.close()
        raise ConfigurationError(
            f"Cannot listen on port {port}: {error.strerror}. Set listen.ipfixPort."
        ) from error
    return sock


class _Streams:
    def __init__(self, pipeline: Pipeline, tls: ssl.SSLContext | None) -> None:
        self._pipeline = pipeline
        self._tls = tls
        self._sessions: set[asyncio.Task[None]] = set()

    async def open(self, sock: socket.socket) -> None:
        self._socket = sock
        sock.setblocking(False)
        sock.listen(1024)
        self._accepting = asyncio.create_task(self._accept())

    async def close(self) -> None:
        for task in (tasks := [self._accepting, *self._sessions]):
            task.cancel()
        await asyncio.wait(tasks)
        self._socket.close()

    async def _accept(self) -> None:
        """By hand, because asyncio's servers neither bound handshakes nor tell of those that fail."""
        while True:
            try:
                sock, peer = await asyncio.get_running_loop().sock_accept(self._socket)
            except OSError as error:
                self._pipeline.incidents.note("connection", "No exporter can connect: %s", error)
                await asyncio.sleep(0.1)
                continue
            if len(self._sessions) >= MAX_EXPORTERS:
                self._pipeline.incidents.note("connection", "%s is one exporter too many", peer[0])
                sock.close()
                continue
            task = asyncio.create_task(self._serve(sock, peer[0].removeprefix("::ffff:")))
            self._sessions.add(task)
            task.add_done_callback(self._sessions.discard)

    async def _serve(self, sock: socket.socket, exporter: str) -> None:
        reader, note = asyncio.StreamReader(), self._pipeline.incidents.note
        try:
            transport, _ = await asyncio.get_running_loop().connect_accepted_socket(
                lambda: asyncio.StreamReaderProtocol(reader),
                sock,
                ssl=self._tls,
                ssl_handshake_timeout=STALL_SECONDS if self._tls else None,
            )
            self._pipeline.exporters += 1
            try:
                await self._read(reader, exporter)
            finally:
                self._pipeline.exporters -= 1
                transport.abort()
        except MalformedError as error:
            note("malformed", "The connection of %s is closed: %s", exporter, error)
        except OSError as error:
            note("connection", "The connection of %s has failed: %r", exporter, error)

    async def _read(self, reader: asyncio.StreamReader, exporter: str) -> None:
        decoder, data = Decoder(exporter), b""
        while True:
            async with asyncio.timeout(STALL_SECONDS if data else None):
                more = await reader.read(1 << 16)
            if not more:
                break
            data += more
            messages, at = [], 0
            try:
                while len(data) - at >= 4 and (end := at + message_length(data, at)) <= len(data):
                    messages.append(data[at:end])
                    at = end
            finally:  # what came before the nonsense counts
                await self._pipeline.feed(decoder.decode, messages, exporter)
            data = data[at:]
        if data:
            raise MalformedError("it has ended in the middle of a message")


@dataclass(slots=True)
class _Session:
    decoder: Decoder
    expected: tuple[int, int] = (-1, 0)  # the observation domain and the sequence number of the next record


class _Datagrams(asyncio.DatagramProtocol):
    def __init__(self, pipeline: Pipeline) -> None:
        self._pipeline = pipeline
        self._sessions: OrderedDict[Any, _Session] = OrderedDict()  # the longest silent first

    async def open(self, sock: socket.socket) -> None:
        self._transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
            lambda: self, sock=sock
        )

    async def close(self) -> None:
        self._transport.close()
        await asyncio.sleep(0.01)  # the loop frees the port

    def datagram_received(self, data: bytes, addr: Any) -> None:
        session = self._sessions.pop(addr, None) or _Session(Decoder(addr[0].removeprefix("::ffff:")))
        self._sessions[addr] = session
        if len(self._sessions) > MAX_EXPORTERS:
            self._sessions.popitem(last=False)
        exporter = session.decoder.exporter
        if flows := self._pipeline.read(session.decoder.decode, [data], exporter):
            *_, sequence, domain = HEADER.unpack_from(data)
            if domain == session.expected[0] and (lost := sequence - session.expected[1]) > 0:
                self._pipeline.incidents.note("lost", "Records of %s are lost over UDP", exporter, count=lost)
            session.expected = domain, sequence + len(flows)
            self._pipeline.take(flows)
