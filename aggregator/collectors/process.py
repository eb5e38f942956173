"""Own a collector's port, and start its process when the first exporter connects.

An unused protocol therefore costs no memory, and exporters wait instead of failing while a process restarts.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress

from aggregator.collectors import relay
from aggregator.collectors.listener import bind, readable
from aggregator.identity import Identity
from aggregator.pipeline import Pipeline
from runtime import interpreter, log, worker
from runtime.tasks import Supervisor

logger = log.get(__name__)

COMMAND = worker.command("aggregator.collectors")
CLOSING_SECONDS = 1.0  # for reading what has arrived, and handing it over
AGAIN_SECONDS = 1.0  # after a process has ended by itself


@asynccontextmanager
async def collecting(
    pipeline: Pipeline, host: str, port: int, protocol: str, identity: Identity
) -> AsyncIterator[None]:
    """Run a collector for grpc, tcp, tls or udp. Raises ConfigurationError if the port is unavailable."""
    setting = "grpcPort" if protocol == "grpc" else "ipfixPort"
    with bind(host, port, setting, socket.SOCK_DGRAM if protocol == "udp" else socket.SOCK_STREAM) as sock:
        collector, supervisor = _Collector(pipeline, sock, protocol, identity), Supervisor()
        supervisor.start(f"collector for {protocol}", collector.run)
        try:
            yield
        finally:
            try:
                await collector.finish()
            finally:
                await supervisor.close()


class _Collector:
    def __init__(self, pipeline: Pipeline, sock: socket.socket, protocol: str, identity: Identity) -> None:
        self._pipeline = pipeline
        self._socket = sock
        self._protocol = protocol
        self._identity = identity
        self._writer: asyncio.StreamWriter | None = None
        self._ended = asyncio.Event()
        self._finishing = False

    async def run(self) -> None:
        while not self._finishing:
            if self._protocol != "udp":  # datagrams would be lost while it starts
                await readable(self._socket)
            try:
                problem = f"has ended with status {await self._serve()}"
            except OSError as error:
                problem = f"cannot be started: {error}"
            if not self._finishing:
                text = "The process that reads %s %s. Exporters have to connect again"
                self._pipeline.incidents.note(
                    "collector", text, self._protocol, problem, topic=self._protocol
                )
                await asyncio.sleep(AGAIN_SECONDS)

    async def finish(self) -> None:
        self._finishing = True
        if self._writer and not self._writer.is_closing():
            self._writer.write_eof()
            try:
                async with asyncio.timeout(CLOSING_SECONDS):
                    await self._ended.wait()
            except TimeoutError:
                logger.warning("Killing the %s collector; its buffered records are lost", self._protocol)

    async def _serve(self) -> int:
        """Run the collector process once and return its exit status."""
        ours, theirs = socket.socketpair()
        with theirs:
            reader, writer = await asyncio.open_unix_connection(sock=ours, limit=1 << 18)
            with closing(writer):
                worker.write(writer, self._identity)
                self._writer = writer
                self._ended.clear()
                process = await asyncio.create_subprocess_exec(
                    *COMMAND, self._protocol, str(self._socket.fileno()),
                    stdin=theirs.fileno(), pass_fds=[self._socket.fileno()],
                    env=interpreter.environment(),
                    start_new_session=True,  # signals to the group are for the aggregator, which ends it
                )  # fmt: skip
                try:
                    theirs.close()
                    await self._take(reader)
                    return await process.wait()
                finally:
                    self._ended.set()
                    with suppress(ProcessLookupError):
                        process.kill()
                    await process.wait()

    async def _take(self, reader: asyncio.StreamReader) -> None:
        pipeline, exporters = self._pipeline, 0
        try:
            while True:
                try:
                    delivery = await worker.read(reader, relay.Delivery)
                except (EOFError, OSError):
                    return
                pipeline.exporters += delivery.exporters - exporters
                exporters = delivery.exporters
                for kind, (sentence, count) in delivery.incidents.items():
                    pipeline.incidents.note(kind, "%s", sentence, count=count)
                for batch in delivery.batches:
                    await pipeline.feed(batch)
        finally:
            pipeline.exporters -= exporters
