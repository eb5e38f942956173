"""Stream recent and live flow records to gRPC clients (FlowStreamService)."""

from __future__ import annotations

import asyncio
import ipaddress
import itertools
import time
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager

import grpc
import msgspec
from google.protobuf.message import DecodeError

from aggregator.grpcserver import serving
from aggregator.identity import Identity
from aggregator.redaction import redact
from aggregator.sink import Sink
from aggregator.streamaccess import StreamAccess
from apis import labels
from apis.flow import protobuf
from apis.flow import v1alpha1_pb2 as pb
from apis.flow.record import Flow
from apiserver.errors import StatusError

MAX_READERS = 32  # one user gets half of them
MAX_REQUEST = 8192  # bytes
STEP = 50  # records in an answer
RECHECK_SECONDS = 10.0  # between two checks of a connected reader's token and permissions
_CODES = {
    400: grpc.StatusCode.INVALID_ARGUMENT,
    401: grpc.StatusCode.UNAUTHENTICATED,
    403: grpc.StatusCode.PERMISSION_DENIED,
    429: grpc.StatusCode.RESOURCE_EXHAUSTED,
}


class Filter:
    def __init__(self, wanted: pb.FlowFilter) -> None:
        """Compile a client's FlowFilter. Raises ValueError if it is invalid."""
        if wanted.service_names and wanted.direction == pb.FLOW_FILTER_DIRECTION_FROM:
            raise ValueError("service_names cannot go with the direction FROM: a Service is a destination")
        self._wanted = wanted
        self._selector = labels.parse(wanted.pod_label_selector)
        self._networks = [ipaddress.ip_network(text, strict=False) for text in wanted.ips]
        self._ends = {
            pb.FLOW_FILTER_DIRECTION_FROM: ["source"],
            pb.FLOW_FILTER_DIRECTION_TO: ["destination"],
        }.get(wanted.direction, ["source", "destination"])

    def matches(self, flow: Flow) -> bool:
        def ends(field: str) -> list[str]:
            return [getattr(flow, f"{end}_{field}") for end in self._ends]

        names = flow.destination_service_port_name.partition(":")[0].split("|")
        services = [name.rpartition("/")[2] for name in names]
        for choices, values in (
            (self._wanted.namespaces, ends("pod_namespace")),
            (self._wanted.pod_names, ends("pod_name")),
            (self._wanted.service_names, services),
            (self._wanted.flow_types, [flow.flow_type]),
        ):
            if choices and not any(value in choices for value in values):
                return False
        addresses = (ipaddress.ip_address(text) for text in ends("ip") if text)
        if self._networks and not any(each in network for each in addresses for network in self._networks):
            return False
        return any(self._selector.matches(msgspec.json.decode(text or "{}")) for text in ends("pod_labels"))


class FlowStream(Sink):
    """A sink that keeps the newest records. A reader that falls behind them is told how many it missed."""

    name = "flowStreamService"
    problem = ""

    def __init__(self, size: int, access: StreamAccess | None = None) -> None:
        """Keep the newest ``size`` records. Without ``access``, any client can read all of them."""
        self._access = access
        self._readers: Counter[str] = Counter()  # by user
        self.sent = self.dropped = 0
        self._newest: deque[Flow] = deque(maxlen=size)
        self._taken = 0
        self._news = asyncio.Event()

    def take(self, flows: Sequence[Flow]) -> None:
        self._newest += flows
        self._taken += len(flows)
        self._news.set()
        self._news.clear()

    async def run(self) -> None:
        """Deliver nothing: unlike with other sinks, clients pull the records."""

    def serving(self, host: str, port: int, identity: Identity) -> AbstractAsyncContextManager[None]:
        methods = {"GetFlows": grpc.unary_stream_rpc_method_handler(self._get_flows)}
        handler = grpc.method_handlers_generic_handler(protobuf.STREAM_SERVICE, methods)
        return serving(handler, host, port, identity, calls=MAX_READERS)

    async def _get_flows(self, data: bytes, context: grpc.aio.ServicerContext) -> None:
        try:
            if len(data) > MAX_REQUEST:
                raise ValueError(f"it has more than {MAX_REQUEST} bytes")
            request = pb.GetFlowsRequest.FromString(data)
            if len(request.filters) > 16:
                raise ValueError("it has more than 16 filters")
            filters = [Filter(each) for each in request.filters]
        except (DecodeError, ValueError) as error:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, f"invalid request: {str(error)[:500]}")
        if self._access is None:
            await self._send(request, filters, context)
            return
        try:
            await self._send_while_allowed(self._access, request, filters, context)
        except StatusError as error:
            await context.abort(_CODES.get(error.code, grpc.StatusCode.UNAVAILABLE), error.message)

    async def _send_while_allowed(
        self,
        access: StreamAccess,
        request: pb.GetFlowsRequest,
        filters: Sequence[Filter],
        context: grpc.aio.ServicerContext,
    ) -> None:
        """Stream flow records to a client for as long as it is authorized.

        Raises StatusError if access is denied, including when its token expires or its role is revoked later.
        """
        authorization = str(dict(context.invocation_metadata() or ()).get("authorization", ""))
        # A flow must match every filter, so one filter is enough to confine the reader.
        namespaces = next((set(each.namespaces) for each in request.filters if each.namespaces), set[str]())

        redacted = True

        def visible(flow: Flow) -> Flow:
            return redact(flow, namespaces) if redacted else flow

        async def check() -> str:
            nonlocal redacted
            user = await access.authenticate(authorization)
            await access.authorize(user, namespaces, follow=request.follow)
            redacted = not await access.may_see_peers(user, namespaces)
            return user.name

        name = await check()
        if self._readers[name] >= MAX_READERS // 2:
            message = f'User "{name}" already has {MAX_READERS // 2} streams; close one first'
            raise StatusError(429, "TooManyRequests", message)
        self._readers += Counter([name])
        try:
            await self._send(request, filters, context, check, visible)
        finally:
            self._readers -= Counter([name])

    async def _send(
        self,
        request: pb.GetFlowsRequest,
        filters: Sequence[Filter],
        context: grpc.aio.ServicerContext,
        recheck: Callable[[], Awaitable[object]] | None = None,
        visible: Callable[[Flow], Flow] = lambda flow: flow,
    ) -> None:
        checked = time.monotonic()
        position, end = self._taken - len(self._newest), self._taken
        left, missed = request.max_count or 1 << 62, 0
        while left and (request.follow or position < end):
            if position == self._taken:
                await self._news.wait()
            if recheck is not None and time.monotonic() - checked >= RECHECK_SECONDS:
                await recheck()
                checked = time.monotonic()
            oldest = self._taken - len(self._newest)
            lost, start = max(0, oldest - position), max(0, position - oldest)
            batch = list(itertools.islice(self._newest, start, start + STEP))
            position += lost + len(batch)
            recent = (visible(flow) for flow in batch if flow.flow_end_seconds >= request.since.seconds)
            found = [flow for flow in recent if all(each.matches(flow) for each in filters)][:left]
            left, missed = left - len(found), missed + lost
            self.sent += len(found)
            self.dropped += lost
            if found or lost:
                await context.write(protobuf.encode(found, 0, batch[-1].flow_end_seconds, missed))
            await asyncio.sleep(0)
