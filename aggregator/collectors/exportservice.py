"""FlowExportService: records over gRPC, from exporters with a certificate of the aggregator's CA."""

from __future__ import annotations

import asyncio
from contextlib import AbstractAsyncContextManager
from functools import partial

from aggregator.certificates import Identity
from aggregator.collectors.listener import listening
from aggregator.pipeline import Pipeline
from apis.flow import protobuf
from apiserver.grpcconnection import GRPCConnection


class _Export:
    def __init__(self, pipeline: Pipeline, exporter: str) -> None:
        self._pipeline = pipeline
        self._exporter = exporter

    async def take(self, messages: list[bytes]) -> None:
        decode = partial(protobuf.decode, exporter=self._exporter, refuse=self._refuse)
        for request in protobuf.regrouped(messages):
            await self._pipeline.feed(decode, [request], self._exporter)

    def _refuse(self, reason: str) -> None:
        self._pipeline.incidents.note("malformed", "A record of %s is dropped: %s", self._exporter, reason)

    async def answer(self) -> bytes:
        return b""


def collect_grpc(
    pipeline: Pipeline, host: str, port: int, identity: Identity
) -> AbstractAsyncContextManager[None]:
    """Raises ConfigurationError where the port cannot be had."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, exporter: str) -> None:
        methods = {f"/{protobuf.EXPORT_SERVICE}/Export": partial(_Export, pipeline, exporter)}
        refused = partial(pipeline.incidents.note, "malformed", "A call of %s is refused: %s", exporter)
        await GRPCConnection(methods, refused).serve(reader, writer)

    tls = identity.mutual_tls()
    tls.set_alpn_protocols(["h2"])
    return listening(pipeline, host, port, "grpcPort", tls, serve)
