"""Send batches of flow records over one FlowExportService.Export gRPC stream."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Sequence
from typing import Any

import grpc
import msgspec

from apis.flow import protobuf
from apis.flow.record import Flow
from client.flowsenders.address import Address
from client.flowsenders.sender import ClientTLS, Sender


class GRPCSender(Sender):
    def __init__(self, address: Address, timeout: float, domain: int) -> None:
        super().__init__(address, timeout)
        self._domain = domain
        self._channel: Any = None
        self._call: Any = None

    async def _open(self, tls: ClientTLS) -> None:
        credentials = grpc.ssl_channel_credentials(tls.ca or None, tls.key or None, tls.certificate or None)
        options = {
            "grpc.ssl_target_name_override": tls.server_name or self.address.host,
            "grpc.enable_http_proxy": 0,
            "grpc.enable_retries": 0,
            "grpc.use_local_subchannel_pool": 1,  # or a new sender inherits the backoff of the one before
        }
        self._channel = grpc.aio.secure_channel(f"dns:///{self.address}", credentials, list(options.items()))
        self._call = self._channel.stream_unary(f"/{protobuf.EXPORT_SERVICE}/Export")()
        await self._step(self._call.wait_for_connection())
        await self._step(self._call.write(b""))  # wait_for_connection may succeed despite a failure

    async def _write(self, flows: Sequence[Flow], now: int) -> None:
        if self._call is None:
            raise ConnectionError("the sender is closed")
        message = protobuf.encode(flows, self._domain, now)
        if len(message) <= protobuf.MAX_MESSAGE:
            await self._step(self._call.write(message))
        elif half := len(flows) // 2:
            await self._write(flows[:half], now)
            await self._write(flows[half:], now)
        elif flows[0].http_vals:
            self.shortened += 1
            await self._write([msgspec.structs.replace(flows[0], http_vals="")], now)
        else:
            self.dropped += 1

    async def _step(self, step: Awaitable[object]) -> None:
        call = self._call
        try:
            await step
        except (grpc.RpcError, asyncio.InvalidStateError):
            raise ConnectionError(await call.details()) from None

    async def close(self) -> None:
        if self._channel is None:
            return
        try:
            with contextlib.suppress(TimeoutError, grpc.RpcError, asyncio.InvalidStateError):
                async with asyncio.timeout(min(2, self._timeout)):
                    if not self._call.done():
                        await self._call.done_writing()
                        await self._call.code()
        finally:
            channel, self._channel, self._call = self._channel, None, None  # a call keeps its connection
            await channel.close()
