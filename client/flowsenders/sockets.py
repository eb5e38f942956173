"""Send flow records as IPFIX or JSON lines over TCP, TLS or UDP."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import msgspec

from apis.flow.ipfix.encoder import LONGEST, Encoder
from apis.flow.ipfix.named import named
from apis.flow.ipfix.templates import Templates
from apis.flow.record import Flow
from client.flowsenders.address import Address
from client.flowsenders.sender import ClientTLS, Sender

DATAGRAM = 1024  # the most bytes that upstream's aggregator reads from a datagram
ICMP_SECONDS = 5.0  # until an error must have arrived; a failed neighbor lookup takes three seconds


@dataclass(frozen=True)
class Format:
    templates: Templates = Templates()  # noqa: RUF009
    json: bool = False
    message_size: int = 0  # 0: the transport's default
    template_refresh: float = 60.0  # seconds; over UDP only


class SocketSender(Sender, asyncio.Protocol, asyncio.DatagramProtocol):
    def __init__(self, address: Address, timeout: float, domain: int, form: Format) -> None:
        super().__init__(address, timeout)
        self._form = form
        self._udp = address.protocol == "udp"
        size = form.message_size or (DATAGRAM if self._udp else LONGEST)
        self._encoder = Encoder(domain, form.templates, size, form.message_size or LONGEST)
        self._refreshed = time.monotonic()
        self._first_datagram = math.inf
        self._transport: Any = None
        self._error: Exception | None = None
        self._closed = asyncio.Event()
        self._writable = asyncio.Event()
        self._writable.set()

    @property
    def works(self) -> bool:
        """Over UDP, only a later ICMP error shows that a datagram was not delivered."""
        return not self._udp or time.monotonic() - self._first_datagram >= ICMP_SECONDS

    async def _open(self, tls: ClientTLS) -> None:
        loop = asyncio.get_running_loop()
        host, port, protocol = self.address
        if self._udp:
            await loop.create_datagram_endpoint(lambda: self, remote_addr=(host, port))
        elif protocol == "tls":
            context = await asyncio.to_thread(tls.context)
            await loop.create_connection(
                lambda: self, host, port, ssl=context, server_hostname=tls.server_name or host
            )
        else:
            await loop.create_connection(lambda: self, host, port)

    async def _write(self, flows: Sequence[Flow], now: int) -> None:
        self._check()
        messages = self._lines(flows, now) if self._form.json else self._messages(flows, now)
        if self._udp:
            for message in messages:
                if len(message) > LONGEST:
                    self.dropped += 1
                else:
                    self._transport.sendto(message)
                    self._first_datagram = min(self._first_datagram, time.monotonic())
        else:
            self._transport.write(b"".join(messages))
        await self._writable.wait()
        self._check()

    def _check(self) -> None:
        if self._error or self._transport.is_closing():
            raise self._error or ConnectionError()

    def _messages(self, flows: Sequence[Flow], now: int) -> list[bytes]:
        if self._udp and time.monotonic() - self._refreshed >= self._form.template_refresh:
            self._refreshed = time.monotonic()
            self._encoder.refresh_templates()
        messages = self._encoder.encode(flows, now)
        self.dropped, self.shortened = self._encoder.dropped, self._encoder.shortened
        return messages

    def _lines(self, flows: Sequence[Flow], now: int) -> list[bytes]:
        encode, templates = msgspec.json.encode, self._form.templates
        line = b'{"@timestamp":' + encode(datetime.fromtimestamp(now, UTC)) + b',"ipfix":%b}\n'
        return [line % encode(named(flow, templates)) for flow in flows]

    async def close(self) -> None:
        if self._transport is None or self._closed.is_set():
            return
        self._transport.close()
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(2, self._timeout)):
                    await self._closed.wait()
        finally:
            if not self._closed.is_set():
                self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    def error_received(self, exc: Exception) -> None:
        self._error = exc

    def connection_lost(self, exc: Exception | None) -> None:
        self._error = exc or ConnectionError()
        self._writable.set()
        self._closed.set()
