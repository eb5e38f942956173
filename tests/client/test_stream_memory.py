"""A stream that fails is freed without the garbage collector, which skips long-lived objects."""

import asyncio
import weakref

from client.errors import ConnectionFailed
from client.rest import Endpoint
from runtime import garbage


async def test_a_broken_stream_leaves_no_reference_cycle(client_class):
    async def break_off(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n")
        writer.close()

    async def read(client):
        try:
            async with client.stream("/") as stream:
                async for _ in stream.chunks:
                    pass
        except ConnectionFailed as error:
            return weakref.ref(error.__cause__)

    async with await asyncio.start_server(break_off, "127.0.0.1", 0) as server:
        with garbage.paused():
            async with client_class(
                Endpoint(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")
            ) as client:
                cause = await read(client)
            await asyncio.sleep(0)
            assert cause() is None
