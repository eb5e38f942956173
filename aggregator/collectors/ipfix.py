"""Receive IPFIX flow records over TCP, TLS and UDP."""

from __future__ import annotations

import asyncio
import socket
from collections import OrderedDict
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from aggregator.collectors.listener import MAX_EXPORTERS, readable
from aggregator.collectors.relay import Relay
from apis.flow.batch import Batch
from apis.flow.ipfix.decoder import Decoder, TemplateError, message_length
from apis.flow.ipfix.elements import HEADER
from apis.flow.record import Flow
from apis.flow.values import MalformedError

STALL_SECONDS = 30.0  # for more of a message that has begun
READ = 1 << 16  # bytes at a time


async def read_stream(
    relay: Relay, reader: asyncio.StreamReader, _: asyncio.StreamWriter, exporter: str
) -> None:
    decoder, data = Decoder(exporter), b""
    while True:
        async with asyncio.timeout(STALL_SECONDS if data else None):
            more = await reader.read(READ)
        if not more:
            break
        data += more
        messages, at = [], 0
        try:
            while len(data) - at >= 4 and (end := at + message_length(data, at)) <= len(data):
                messages.append(data[at:end])
                at = end
        finally:  # what came before the nonsense counts
            await relay.feed(partial(_batches, relay, decoder, messages))
        data = data[at:]
    if data:
        raise MalformedError("it has ended in the middle of a message")


def _batches(relay: Relay, decoder: Decoder, messages: Iterable[bytes]) -> list[Batch]:
    flows = [flow for message in messages for flow in _records(relay, decoder, message)]
    return [Batch.of(flows)] if flows else []


def _records(relay: Relay, decoder: Decoder, message: bytes) -> list[Flow]:
    try:
        return decoder.decode(message)
    except MalformedError as error:
        kind = "template" if isinstance(error, TemplateError) else "malformed"
        relay.note(kind, "A message of %s is dropped: %s", decoder.exporter, error)
        return []


async def read_datagrams(relay: Relay, sock: socket.socket) -> None:
    datagrams = _Datagrams(relay, sock)
    while True:
        await readable(sock)
        await relay.feed(datagrams.read)


@dataclass(slots=True)
class _Session:
    decoder: Decoder
    expected: tuple[int, int] = (-1, 0)  # the observation domain and the sequence number of the next record


class _Datagrams:
    def __init__(self, relay: Relay, sock: socket.socket) -> None:
        self._relay = relay
        self._socket = sock
        self._sessions: OrderedDict[Any, _Session] = OrderedDict()  # the longest silent first

    def read(self) -> list[Batch]:
        flows, left = [], READ
        with suppress(BlockingIOError):
            while left > 0:
                data, peer = self._socket.recvfrom(READ)
                flows += self._take(data, peer)
                left -= max(len(data), 100)
        return [Batch.of(flows)] if flows else []

    def _take(self, data: bytes, peer: Any) -> list[Flow]:
        session = self._sessions.pop(peer, None) or _Session(Decoder(peer[0].removeprefix("::ffff:")))
        self._sessions[peer] = session
        if len(self._sessions) > MAX_EXPORTERS:
            self._sessions.popitem(last=False)
        if flows := _records(self._relay, session.decoder, data):
            *_, sequence, domain = HEADER.unpack_from(data)
            if domain == session.expected[0] and (lost := sequence - session.expected[1]) > 0:
                self._relay.note(
                    "lost", "Records of %s are lost over UDP", session.decoder.exporter, count=lost
                )
            session.expected = domain, sequence + len(flows)
        return flows
