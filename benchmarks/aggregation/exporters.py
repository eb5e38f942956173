"""Simulate two nodes that export pre-encoded flow records as fast as the aggregator accepts them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import cache

import grpc

from apis.flow import protobuf
from apis.flow.ipfix.encoder import Encoder
from benchmarks.flowexport import halves
from client.flowsenders import ClientTLS
from tests.aggregator.records import START

HOST, IPFIX_PORT, GRPC_PORT = "127.0.0.1", 4739, 14739


@dataclass(frozen=True)
class Load:
    flows: int
    pairs: int  # of Pods


# Connects, then yields a function that sends all records.
Exporters = Callable[[Load, ClientTLS], AbstractAsyncContextManager[Callable[[], Awaitable[None]]]]


@cache
def _messages(load: Load, wire: str) -> list[tuple[int, bytes]]:
    """Return (sending node, encoded message) pairs."""
    found, encoders = [], (Encoder(0), Encoder(1))
    for both in halves.batches(load.flows, load.pairs):
        for node, batch in enumerate(both):
            if wire == "IPFIX":
                found.append((node, b"".join(encoders[node].encode(batch, START))))
            else:
                found.append((node, protobuf.encode(batch, node, START)))
    return found


@asynccontextmanager
async def _over_ipfix(load: Load, tls: ClientTLS) -> AsyncIterator[Callable[[], Awaitable[None]]]:
    messages = _messages(load, "IPFIX")
    writers = [
        (await asyncio.open_connection(HOST, IPFIX_PORT, ssl=tls.context(), server_hostname=tls.server_name))[
            1
        ]
        for _ in range(2)
    ]

    async def send() -> None:
        for node, message in messages:
            writers[node].write(message)
            await writers[node].drain()

    try:
        yield send
    finally:
        for writer in writers:
            writer.transport.abort()


@asynccontextmanager
async def _over_grpc(load: Load, tls: ClientTLS) -> AsyncIterator[Callable[[], Awaitable[None]]]:
    messages, calls = _messages(load, "gRPC"), []
    credentials = grpc.ssl_channel_credentials(tls.ca, tls.key, tls.certificate)
    options = [
        ("grpc.ssl_target_name_override", tls.server_name),
        ("grpc.enable_http_proxy", 0),
        ("grpc.use_local_subchannel_pool", 1),
    ]

    async def send() -> None:
        for node, message in messages:
            await calls[node].write(message)

    async with AsyncExitStack() as stack:
        for _ in range(2):
            channel = grpc.aio.secure_channel(f"{HOST}:{GRPC_PORT}", credentials, options)
            await stack.enter_async_context(channel)
            await channel.channel_ready()
            calls.append(channel.stream_unary(f"/{protobuf.EXPORT_SERVICE}/Export")())
        yield send


INPUTS: dict[str, Exporters] = {"IPFIX": _over_ipfix, "gRPC": _over_grpc}
