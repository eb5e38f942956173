"""IPFIX over TCP, TLS and UDP."""

from __future__ import annotations

import asyncio
import socket
from collections import OrderedDict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

from aggregator.certificates import Identity
from aggregator.collectors.listener import bind, listening
from aggregator.pipeline import MAX_EXPORTERS, Pipeline
from apis.flow.ipfix.decoder import Decoder, message_length
from apis.flow.ipfix.elements import HEADER
from apis.flow.values import MalformedError

STALL_SECONDS = 30.0  # for more of a message that has begun


@asynccontextmanager
async def collect_ipfix(
    pipeline: Pipeline, host: str, port: int, protocol: str, identity: Identity
) -> AsyncIterator[None]:
    """Raises ConfigurationError where the port cannot be had."""
    if protocol != "udp":
        tls = identity.mutual_tls() if protocol == "tls" else None
        async with listening(pipeline, host, port, "ipfixPort", tls, partial(_read, pipeline)):
            yield
        return
    collector = _Datagrams(pipeline)
    await collector.open(bind(host, port, "ipfixPort", socket.SOCK_DGRAM))
    try:
        yield
    finally:
        await collector.close()


async def _read(
    pipeline: Pipeline, reader: asyncio.StreamReader, _: asyncio.StreamWriter, exporter: str
) -> None:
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
            await pipeline.feed(decoder.decode, messages, exporter)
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
