"""Receive flow records over gRPC (FlowExportService) from exporters that the aggregator's CA certified."""

from __future__ import annotations

import asyncio
from functools import partial

from aggregator.collectors.relay import Relay
from apis.flow import protobuf
from apiserver.grpcconnection import GRPCConnection


class _Export:
    def __init__(self, relay: Relay, exporter: str) -> None:
        self._relay = relay
        self._exporter = exporter

    async def take(self, messages: list[bytes]) -> None:
        for request in protobuf.regrouped(messages):
            await self._relay.feed(partial(protobuf.batches, request, self._exporter, self._refuse))

    def _refuse(self, reason: str) -> None:
        self._relay.note("malformed", "A record of %s is dropped: %s", self._exporter, reason)

    async def answer(self) -> bytes:
        return b""


async def serve(
    relay: Relay, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, exporter: str
) -> None:
    methods = {f"/{protobuf.EXPORT_SERVICE}/Export": partial(_Export, relay, exporter)}
    refused = partial(relay.note, "malformed", "A call of %s is refused: %s", exporter)
    await GRPCConnection(methods, refused).serve(reader, writer)
