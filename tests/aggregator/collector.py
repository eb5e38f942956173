"""Somebody's collector on loopback, and waiting for it."""

from __future__ import annotations

import asyncio
import json
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any


class Collector:
    def __init__(self) -> None:
        self.port = 0
        self.streams: list[bytearray] = []  # what each connection has brought
        self.reading = True
        self._writers: list[asyncio.StreamWriter] = []

    def records(self) -> list[dict[str, Any]]:
        """If JSON was sent."""
        return [json.loads(line)["ipfix"] for data in self.streams for line in data.split(b"\n")[:-1]]

    def hang_up(self) -> None:
        while self._writers:
            self._writers.pop().transport.abort()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers.append(writer)
        self.streams.append(data := bytearray())
        with suppress(OSError):
            while self.reading and (more := await reader.read(1 << 16)):
                data += more


@asynccontextmanager
async def collecting(port: int = 0, tls: ssl.SSLContext | None = None) -> AsyncIterator[Collector]:
    collector = Collector()
    async with await asyncio.start_server(collector.serve, "127.0.0.1", port, ssl=tls) as server:
        collector.port = server.sockets[0].getsockname()[1]
        try:
            yield collector
        finally:
            collector.hang_up()
