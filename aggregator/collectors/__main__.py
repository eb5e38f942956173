"""The entry point of a collector process. Its arguments are a protocol and a bound socket's descriptor.

Its standard input is a socket pair to the aggregator, which sends the TLS certificates over it. The collector
exits together with the aggregator.
"""

from __future__ import annotations

import asyncio
import socket
import sys
from functools import partial

import uvloop

from aggregator.collectors import exportservice, ipfix, relay
from aggregator.collectors.listener import accept
from aggregator.identity import Identity
from runtime import garbage, worker

LINGER_SECONDS = 0.6  # at the end, for reading what has arrived
DATAGRAMS_AHEAD = 4 << 20  # bytes of UDP records to buffer for a busy aggregator; UDP has no flow control


async def collect(protocol: str, sock: socket.socket) -> None:
    reader, writer = await asyncio.open_unix_connection(sock=socket.socket(fileno=sys.stdin.fileno()))
    identity, out = await worker.read(reader, Identity), relay.Relay(writer)
    tls = identity.mutual_tls() if protocol in ("tls", "grpc") else None
    sock.setblocking(False)
    if protocol == "udp":
        writer.transport.set_write_buffer_limits(DATAGRAMS_AHEAD, DATAGRAMS_AHEAD)
        work = ipfix.read_datagrams(out, sock)
    elif tls and protocol == "grpc":
        tls.set_alpn_protocols(["h2"])
        work = accept(out, sock, tls, partial(exportservice.serve, out))
    else:
        work = accept(out, sock, tls, partial(ipfix.read_stream, out))
    async with asyncio.TaskGroup() as group:
        tasks = group.create_task(work), group.create_task(out.run())
        await reader.read()
        try:
            async with asyncio.timeout(LINGER_SECONDS):
                await out.quiet()
        except TimeoutError:
            out.note(
                "connection", "Records still come over %s as its port closes; some may be lost", protocol
            )
        for task in tasks:
            task.cancel()
    out.send([])
    writer.close()
    await writer.wait_closed()


def main() -> None:
    worker.end_with_parent()
    garbage.configure_gc()
    try:
        uvloop.run(collect(sys.argv[1], socket.socket(fileno=int(sys.argv[2]))))
    except* (EOFError, ConnectionError):
        pass  # the aggregator is gone


if __name__ == "__main__":
    main()
