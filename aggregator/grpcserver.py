"""A gRPC server for a single server-streaming method, which handles messages as raw bytes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import grpc

from aggregator.identity import Identity
from client.flowsenders.address import Address
from runtime.errors import ConfigurationError

_OPTIONS = (
    ("grpc.so_reuseport", 0),
    ("grpc.keepalive_time_ms", 60_000),  # finds peers that have vanished
    ("grpc.server_handshake_timeout_ms", 30_000),
    ("grpc.http2.bdp_probe", 0),  # probing would let each peer queue megabytes in this process
)


@asynccontextmanager
async def serving(
    handler: grpc.GenericRpcHandler, host: str, port: int, identity: Identity, *, calls: int
) -> AsyncIterator[None]:
    """Serve at most ``calls`` concurrent calls. Raises ConfigurationError if the port is unavailable."""
    options = (*_OPTIONS, ("grpc.max_allowed_incoming_connections", 2 * calls))
    server = grpc.aio.server(handlers=[handler], options=options, maximum_concurrent_rpcs=calls)
    credentials = grpc.ssl_server_credentials([(identity.pair.key, identity.pair.certificate)])
    try:
        server.add_secure_port(str(Address(host or "::", port, "grpc")), credentials)
    except RuntimeError as error:
        raise ConfigurationError(
            f"Cannot listen on port {port}: free it, or set another in listen."
        ) from error
    await server.start()
    try:
        yield
    finally:
        await server.stop(None)
