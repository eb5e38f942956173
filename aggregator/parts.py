"""Start, stop and restart sinks, collectors and watches when the configuration or certificates change."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext, suppress
from functools import partial
from typing import Any, NamedTuple

from aggregator import outputs
from aggregator.collectors.process import collecting
from aggregator.config import AggregatorConfig
from aggregator.identity import Identity
from aggregator.pipeline import Pipeline
from aggregator.sink import Sink
from aggregator.streamaccess import StreamAccess
from aggregator.streamservice import FlowStream
from client.reflector import Reflector
from client.resources import NODES, SERVICES
from client.rest import RestClient
from runtime import health, log
from runtime.errors import ConfigurationError
from runtime.tasks import Supervisor

logger = log.get("aggregator")

CLOSING_SECONDS = 20.0  # for a sink that is replaced to deliver what it holds
COLLECTORS = ("ipfix", "grpc")  # when stopped, they pass their remaining records to the pipeline


class Part(NamedTuple):
    name: str
    depends_on: object  # the component restarts when this changes
    running: Callable[[], AbstractAsyncContextManager[None]]


class Parts:
    def __init__(
        self, pipeline: Pipeline, kube: RestClient, store: Sink | None, readers: StreamAccess | None = None
    ) -> None:
        self._readers = readers
        self._pipeline = pipeline
        self._kube = kube
        self._store = store
        self._running: dict[str, tuple[object, AsyncExitStack]] = {}

    async def apply(self, config: AggregatorConfig, identity: Identity) -> None:
        """Restart the components whose settings changed. If one fails to start, raise ConfigurationError
        after starting the others.
        """
        self._pipeline.configure(config)
        wanted = {part.name: part for part in self._wanted(config, identity)}
        await self._stop(*self._running.keys() - wanted.keys())
        failures = []
        for name, depends_on, running in wanted.values():
            if name in self._running and self._running[name][0] == depends_on:
                continue
            stack = AsyncExitStack()
            try:
                async with nullcontext() if name in COLLECTORS else self._pipeline.paused():
                    await self._stop(name)
                    await stack.enter_async_context(running())
                self._running[name] = depends_on, stack
            except ConfigurationError as error:
                failures.append(str(error))
        if failures:
            raise ConfigurationError(" ".join(failures))

    async def close(self) -> None:
        await self._stop(*COLLECTORS)
        with suppress(TimeoutError):
            async with asyncio.timeout(1):  # the sinks need the rest of the process's time
                await self._pipeline.flush()
        await self._stop(*self._running)

    async def _stop(self, *names: str) -> None:
        await asyncio.gather(
            *(self._running.pop(name)[1].aclose() for name in names if name in self._running)
        )

    def _wanted(self, config: AggregatorConfig, identity: Identity) -> Iterator[Part]:
        pipeline, listen, metadata = self._pipeline, config.listen, self._pipeline.metadata
        if store := self._store:
            yield Part("flowStore", None, partial(self._sink, "flowStore", lambda: store))
        for name, depends_on, make in outputs.wanted(config, metadata.cluster):
            yield Part(name, depends_on, partial(self._sink, name, make))
        if config.flow_stream_service.enable:
            settings = (identity, config.record_buffer_size, config.flow_stream_service)
            yield Part("stream", settings, partial(self._stream, config, identity))
        if metadata.with_uids:
            for resource, table in ((NODES, metadata.nodes), (SERVICES, metadata.services)):
                follow = Reflector(self._kube, resource.path(), table).run
                yield Part(resource.plural, None, partial(_task, resource.plural, follow))
        yield Part(
            "grpc",
            identity,
            partial(collecting, pipeline, listen.address, listen.grpc_port, "grpc", identity),
        )
        if (protocol := config.aggregator_transport_protocol) != "none":
            collect = partial(collecting, pipeline, listen.address, listen.ipfix_port, protocol, identity)
            yield Part("ipfix", identity if protocol == "tls" else protocol, collect)

    @asynccontextmanager
    async def _sink(self, name: str, make: Callable[[], Sink]) -> AsyncIterator[None]:
        sink = self._pipeline.sinks[name] = await asyncio.to_thread(make)  # its libraries are imported now
        async with _task(name, sink.run):
            try:
                yield
            finally:
                del self._pipeline.sinks[name]
        self._pipeline.dropped_by_former_sinks += sink.dropped

    @asynccontextmanager
    async def _stream(self, config: AggregatorConfig, identity: Identity) -> AsyncIterator[None]:
        required = config.flow_stream_service.require_authentication
        findings: list[health.Finding] = []
        if not required:
            cause = f"Any client can read all flows on port {config.listen.stream_port}."
            remedy = "Give the readers tokens, and set flowStreamService.requireAuthentication to true."
            logger.warning("%s %s", cause, remedy)
            findings.append(health.Finding("flow-stream", cause, remedy, health.Severity.WARNING))
        elif self._readers is None:
            raise ConfigurationError("flowStreamService.requireAuthentication needs a StreamAccess.")
        stream = FlowStream(config.record_buffer_size, self._readers if required else None)
        async with (
            stream.serving(config.listen.address, config.listen.stream_port, identity),
            self._sink(stream.name, lambda: stream),
        ):
            with health.reporting(lambda: findings):
                yield


@asynccontextmanager
async def _task(name: str, work: Callable[[], Coroutine[Any, Any, None]]) -> AsyncIterator[None]:
    supervisor = Supervisor()
    supervisor.start(name, work)
    try:
        yield
    finally:
        await supervisor.close(CLOSING_SECONDS)
