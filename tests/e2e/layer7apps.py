"""Real applications for layer 7 rules: aiohttp and grpcio servers, with curl, aiohttp and grpcio clients."""

from __future__ import annotations

import asyncio
import socket
import sys
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager
from subprocess import PIPE

import aiohttp
import grpc
from aiohttp import web

from lab.inventory import LabPod
from tests.support.podnet import inside

WEB, GRPC = 8090, 8091

# Prints the number of new channels on which a unary call, and on which a streaming call, succeeded.
_GRPC_CLIENT = """
import contextlib, sys, grpc
options = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
messages, unary, streaming = [b"a", bytes(20_000), b"c"], 0, 0
for _ in range(int(sys.argv[2])):
    with grpc.insecure_channel(sys.argv[1], options) as channel:
        with contextlib.suppress(grpc.RpcError):
            unary += channel.unary_unary("/api/Unary")(b"a", timeout=60) == b"a"
        with contextlib.suppress(grpc.RpcError):
            streaming += list(channel.stream_stream("/api/Stream")(iter(messages), timeout=60)) == messages
print(unary, streaming)
"""


@asynccontextmanager
async def web_server(pod: LabPod, seen: list[str]) -> AsyncIterator[asyncio.Queue[bytes]]:
    """Echo bodies and WebSocket messages. ``*/events`` sends the queue's items as Server-Sent Events."""
    events = asyncio.Queue[bytes]()

    async def handle(request: web.Request) -> web.StreamResponse:
        seen.append(request.path)
        if request.path.endswith("/socket"):
            websocket = web.WebSocketResponse()
            await websocket.prepare(request)
            async for message in websocket:
                await websocket.send_str(message.data)
            return websocket
        if request.path.endswith("/events"):
            stream = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
            await stream.prepare(request)
            while True:
                await stream.write(b"data: %s\n\n" % await events.get())
        return web.Response(body=await request.read())

    application = web.Application()
    application.router.add_route("*", "/{path:.*}", handle)
    runner = web.AppRunner(application, max_field_size=30_000, handler_cancellation=True, shutdown_timeout=1)
    await runner.setup()
    with inside(pod.netns):
        listener = socket.create_server((pod.ips[0], WEB))
    try:
        await web.SockSite(runner, listener).start()
        yield events
    finally:
        await runner.cleanup()


@contextmanager
def grpc_server(pod: LabPod, seen: list[str]) -> Iterator[None]:
    def echo(messages: object, _context: object) -> object:
        seen.append("gRPC")
        return messages

    methods = {
        "Unary": grpc.unary_unary_rpc_method_handler(echo),
        "Stream": grpc.stream_stream_rpc_method_handler(echo),
    }
    with ThreadPoolExecutor(2) as threads:
        server = grpc.server(threads, [grpc.method_handlers_generic_handler("api", methods)])
        with inside(pod.netns):
            server.add_insecure_port(f"{pod.ips[0]}:{GRPC}")
        server.start()
        try:
            yield
        finally:
            server.stop(None).wait()


def web_client(pod: LabPod, server: LabPod) -> aiohttp.ClientSession:
    def open_socket(address: aiohttp.AddrInfoType) -> socket.socket:
        with inside(pod.netns):
            return socket.socket(*address[:3])

    connector = aiohttp.TCPConnector(socket_factory=open_socket)
    return aiohttp.ClientSession(
        f"http://{server.ips[0]}:{WEB}", connector=connector, timeout=aiohttp.ClientTimeout()
    )


async def grpc_calls(pod: LabPod, server: LabPod, channels: int) -> list[int]:
    """Return how many unary calls and how many streaming calls succeeded."""
    output = await _run(pod, sys.executable, "-c", _GRPC_CLIENT, f"{server.ips[0]}:{GRPC}", str(channels))
    assert output is not None
    return [int(count) for count in output.split()]


async def curl(pod: LabPod, *arguments: str, body: bytes = b"") -> bytes | None:
    """Return curl's output, or None if it failed."""
    return await _run(pod, "curl", "-sf", "--noproxy", "*", *arguments, body=body)


async def _run(pod: LabPod, *command: str, body: bytes = b"") -> bytes | None:
    process = await asyncio.create_subprocess_exec(
        "nsenter", f"--net={pod.netns}", *command, stdin=PIPE, stdout=PIPE
    )
    output, _ = await process.communicate(body)
    return None if process.returncode else output
