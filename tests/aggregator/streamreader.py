"""A gRPC client of FlowStreamService."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import grpc

from apis.flow import protobuf
from apis.flow import v1alpha1_pb2 as pb


@asynccontextmanager
async def reader(port: int, authority: bytes) -> AsyncIterator[Callable[..., Any]]:
    """Yield a function that calls GetFlows with a token, filters and other fields of the request."""
    credentials, direct = grpc.ssl_channel_credentials(authority), [("grpc.enable_http_proxy", 0)]
    async with grpc.aio.secure_channel(f"127.0.0.1:{port}", credentials, direct) as channel:
        method = channel.unary_stream(
            f"/{protobuf.STREAM_SERVICE}/GetFlows",
            pb.GetFlowsRequest.SerializeToString,
            pb.GetFlowsResponse.FromString,
        )

        def get_flows(token: str, *filters: Any, **request: Any) -> Any:
            metadata = [("authorization", f"Bearer {token}")] if token else []
            return method(
                pb.GetFlowsRequest(filters=filters, **request), metadata=metadata, wait_for_ready=True
            )

        yield get_flows
