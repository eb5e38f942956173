"""The record pipeline: collectors ─▶ correlation (in Aggregate mode) ─▶ metadata ─▶ sinks."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from aggregator.config import AggregatorConfig, seconds
from aggregator.correlation import Correlator
from aggregator.incidents import Incidents
from aggregator.metadata import Metadata
from aggregator.sink import Sink
from apis.flow import outcome
from apis.flow.batch import Batch
from apis.flow.record import Flow
from runtime.pace import Pace

STEP = 256  # records in one step of the event loop
TICK = 0.2  # seconds that a record waits for others at most
YIELDED = 0.005  # seconds after each step, while a sink lags
INGRESS, EGRESS = 0, 1


class Pipeline:
    def __init__(self, metadata: Metadata) -> None:
        self.metadata = metadata
        self.incidents = Incidents()
        self.sinks: dict[str, Sink] = {}
        self.received = self.exported = self.exporters = self.dropped_by_former_sinks = 0
        self._ready: list[Flow] = []
        self.correlator = Correlator(metadata.enrich, self._ready.append, self.incidents)
        self._proxy = False
        self._turn = asyncio.Lock()  # however many exporters send, sinks and API get every other step

    def configure(self, config: AggregatorConfig) -> None:
        self._proxy = config.mode == "Proxy"
        self.correlator.active = max(1, seconds(config.active_flow_record_timeout))
        self.correlator.inactive = max(1, seconds(config.inactive_flow_record_timeout))
        self.correlator.patience = seconds(config.correlation_timeout)
        self.correlator.capacity = config.max_flows
        self.metadata.with_labels = config.record_contents.pod_labels
        self.metadata.with_uids = config.flow_collector.enable and config.flow_collector.include_k8s_uids

    async def feed(self, batch: Batch) -> None:
        """Process a batch of flow records, yielding to the sinks between chunks.

        The collector is not read until this returns.
        """
        async with self._turn:
            flows = batch.flows()
            for start in range(0, len(flows), STEP):
                self.take(flows[start : start + STEP])
                # Flow control, not time slicing: each sink gets a turn for every step of records.
                await asyncio.sleep(YIELDED if any(sink.lags() for sink in self.sinks.values()) else 0)

    def take(self, flows: list[Flow]) -> None:
        self.received += len(flows)
        # Beyond this, throughput and sums would not fit their 64 bits, and a sink would refuse a whole batch.
        sound = [
            flow
            for flow in flows
            if flow.octet_total_count + flow.reverse_octet_total_count < 1 << 60
            and flow.octet_delta_count + flow.reverse_octet_delta_count < 1 << 48
            and flow.packet_delta_count + flow.reverse_packet_delta_count < 1 << 48
        ]
        if absurd := len(flows) - len(sound):
            text = "Records of more than 2^60 bytes, or with a delta beyond 2^48, are dropped"
            self.incidents.note("malformed", text, count=absurd)
        if self._proxy:
            for flow in sound:
                if bool(flow.source_pod_name) != bool(flow.destination_pod_name):
                    flow.flow_direction = EGRESS if flow.source_pod_name else INGRESS
                flow.outcome = outcome.derive(flow)
                self.metadata.enrich(flow)
            self._ready += sound
        else:
            self.correlator.take(sound, time.monotonic())
        if len(self._ready) >= STEP:
            self._deliver()

    @asynccontextmanager
    async def paused(self) -> AsyncIterator[None]:
        """Pause input from exporters, so that a sink can be replaced without losing records."""
        async with self._turn:
            yield

    @property
    def dropped(self) -> int:
        by_sinks = sum(sink.dropped for sink in self.sinks.values())
        return self.incidents.dropped + self.dropped_by_former_sinks + by_sinks

    async def run(self) -> None:
        while True:
            await asyncio.sleep(TICK)
            self.metadata.expire(time.monotonic())
            await self._work_off(lambda: self.correlator.expire(time.monotonic(), STEP))

    async def flush(self) -> None:
        """Send all unexported updates to the sinks."""
        await self._work_off(lambda: self.correlator.export_pending(STEP))

    async def _work_off(self, step: Callable[[], bool]) -> None:
        async with self._turn:
            more, pace = True, Pace()
            while more:
                more = step()
                self._deliver()
                if pace.due():
                    await pace.yield_to_loop()

    def _deliver(self) -> None:
        if flows := self._ready[:]:
            self._ready.clear()
            self.exported += len(flows)
            for sink in self.sinks.values():
                sink.take(flows)
