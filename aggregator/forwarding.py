"""The flowCollector sink, which sends IPFIX or JSON to an external collector."""

from __future__ import annotations

import asyncio
import uuid
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from aggregator.config import AggregatorConfig, seconds
from aggregator.sink import Sink
from apis.flow.ipfix.templates import Templates
from apis.flow.record import Flow
from apis.flow.values import observation_domain
from client.flowsenders import ClientTLS, Format, Sender, connect
from client.flowsenders.address import parse_address
from client.flowsenders.sender import BATCH
from runtime import log, tls
from runtime.backoff import Backoff

logger = log.get(__name__)

TIMEOUT = 30.0


class CollectorSink(Sink):
    """Sends records to a collector. IPFIX has no acknowledgements, so a partly written batch is dropped;
    resending it would count some bytes twice.
    """

    name = "flowCollector"

    def __init__(self, config: AggregatorConfig, cluster: str) -> None:
        self.sent = self.dropped = 0
        self.problem = ""
        self._config = config
        self._cluster = cluster
        self._queue: deque[Flow] = deque(maxlen=config.record_buffer_size)
        self._waiting = asyncio.Event()
        self._overflowing = False

    def take(self, flows: Sequence[Flow]) -> None:
        if (over := len(self._queue) + len(flows) - self._config.record_buffer_size) > 0:
            self.dropped += over
            if not self._overflowing:
                logger.warning(
                    "More records than recordBufferSize wait for the collector: the oldest are dropped"
                )
            self._overflowing = True
        self._queue += flows
        self._waiting.set()

    async def run(self) -> None:
        try:
            await self._keep_connected()
        finally:
            if self._queue:
                logger.warning("flowCollector stopped with %d records unsent", len(self._queue))
                self.dropped += len(self._queue)
                self._queue.clear()

    async def _keep_connected(self) -> None:
        backoff = Backoff(reset_after=60)
        while True:
            try:
                sender = await self._connect()
                try:
                    await self._forward(sender)
                finally:
                    await sender.close()
            except OSError as error:
                if str(error) != self.problem:
                    logger.error("flowCollector: %s", error)
                self.problem = str(error)
            await backoff.wait()

    async def _forward(self, sender: Sender) -> None:
        if not self._queue and sender.works:  # otherwise the first batch shows whether the collector works
            self.problem = ""
        try:
            while True:
                await self._drain(sender)
                self._waiting.clear()
                await self._waiting.wait()
        except asyncio.CancelledError:
            with suppress(OSError):
                async with asyncio.timeout(1):
                    await self._drain(sender)
            raise

    async def _drain(self, sender: Sender) -> None:
        while self._queue:
            await sender.check()
            batch = [self._queue.popleft() for _ in range(min(BATCH, len(self._queue)))]
            if name := self._config.cluster_id:
                batch = [msgspec.structs.replace(flow, cluster_uuid=name) for flow in batch]
            dropped, shortened = sender.dropped, sender.shortened
            try:
                await sender.send(batch)
            except OSError:
                self.dropped += len(batch)
                raise
            if not (dropped or shortened) and (sender.dropped or sender.shortened):
                logger.warning("Records beyond maxIPFIXMsgSize lose labels and HTTP requests, or are dropped")
            self.dropped += sender.dropped - dropped
            self.sent += len(batch) - (sender.dropped - dropped)
            if self.problem and sender.works:
                logger.info("flowCollector works again; %d records were dropped so far", self.dropped)
                self.problem = ""
        self._overflowing = False

    async def _connect(self) -> Sender:
        own = self._config.flow_collector
        host, port, protocol = parse_address(own.address, "tcp")
        if own.tls.enable:
            protocol = "tls"
        domain = own.observation_domain_id
        return await connect(
            host,
            port,
            protocol,
            observation_domain=observation_domain(uuid.UUID(self._cluster).bytes)
            if domain is None
            else domain,
            tls=await asyncio.to_thread(self._tls) if protocol == "tls" else None,
            form=Format(
                Templates(self._config.mode, own.include_k8s_names, own.include_k8s_uids),
                own.record_format == "JSON",
                own.max_ipfix_msg_size,
                seconds(own.template_refresh_timeout) or 600,
            ),
            timeout=TIMEOUT,
        )

    def _tls(self) -> ClientTLS:
        def mounted(secret: str, key: str) -> bytes:
            path = Path(self._config.certificate_dir, "flow-collector", key)
            try:
                return path.read_bytes() if secret else b""
            except OSError as error:
                raise OSError(f"{path}: {error.strerror}; mount {key} of the Secret {secret} there") from None

        own = self._config.flow_collector.tls
        return ClientTLS(
            mounted(own.ca_secret_name, "ca.crt"),
            own.server_name,
            mounted(own.client_secret_name, "tls.crt"),
            mounted(own.client_secret_name, "tls.key"),
            tls.VERSIONS.get(own.min_version),
        )
