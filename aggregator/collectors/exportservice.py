"""FlowExportService: records over gRPC, from exporters with a certificate of the aggregator's CA."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from functools import partial
from urllib.parse import unquote

import grpc

from aggregator.certificates import Identity
from aggregator.grpcserver import serving
from aggregator.pipeline import MAX_EXPORTERS, Pipeline
from apis.flow import protobuf

SMALL = 1024  # bytes: upstream's agents send each record by itself, which is not worth taking turns for


def collect_grpc(
    pipeline: Pipeline, host: str, port: int, identity: Identity
) -> AbstractAsyncContextManager[None]:
    async def export(_: object, context: grpc.aio.ServicerContext) -> bytes:
        exporter = unquote(context.peer()).partition(":")[2].rpartition(":")[0].strip("[]")  # ipv6:[::1]:port
        decode = partial(protobuf.decode, exporter=exporter)
        pipeline.exporters += 1
        try:
            while (message := await context.read()) is not grpc.aio.EOF:
                if len(message) < SMALL and not pipeline.busy:
                    pipeline.take(pipeline.read(decode, [message], exporter))
                else:
                    await pipeline.feed(decode, [message], exporter)
        finally:
            pipeline.exporters -= 1
        return b""

    methods = {"Export": grpc.stream_unary_rpc_method_handler(export)}
    handler = grpc.method_handlers_generic_handler(protobuf.EXPORT_SERVICE, methods)
    return serving(handler, host, port, identity, mutual=True, calls=MAX_EXPORTERS)
