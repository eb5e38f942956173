"""Measure the aggregator from encoded records to a sink, for 100,000 connections between 1,000 Pod pairs.

Rates count incoming records: two per connection, merged into one. Input bypasses the collectors and sockets;
benchmarks.aggregation measures the whole process.
"""

from __future__ import annotations

import asyncio
import logging
import tempfile
import time
import tracemalloc
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import cache
from pathlib import Path

from aggregator.config import AggregatorConfig, FlowCollector
from aggregator.forwarding import CollectorSink
from aggregator.metadata import Metadata
from aggregator.pipeline import Pipeline
from aggregator.sink import Sink
from apis.flow import protobuf
from apis.flow.batch import Batch
from apis.flow.ipfix.decoder import Decoder
from apis.flow.ipfix.encoder import Encoder
from benchmarks import common
from benchmarks.flowexport import halves, store
from tests.aggregator.collector import collecting
from tests.aggregator.records import START

FLOWS, PAIRS = 100_000, 1000
CLUSTER = "11111111-2222-4333-8444-555555555555"
TITLE = f"The aggregator, with {FLOWS:,} connections"
ROWS = [
    "aggregator: memory",
    "aggregator: IPFIX to nothing",
    *(f"aggregator: gRPC to {sink}" for sink in ("nothing", "IPFIX", "JSON", *store.SINKS)),
]
COLUMNS = ["what", "records/s", "records/processor s", "dropped", "MB/100,000 flows"]


def _flow_count() -> int:
    return common.size(FLOWS, smoke=10)


@cache
def messages(wire: str) -> list[bytes]:
    found, encoder = [], Encoder(1)
    for both in halves.batches(_flow_count(), PAIRS):
        for batch in both:
            found += encoder.encode(batch, START) if wire == "IPFIX" else [protobuf.encode(batch, 1, START)]
    return found


@asynccontextmanager
async def sinks_named(name: str) -> AsyncIterator[dict[str, Sink]]:
    if name == "nothing":
        yield {}
    elif name in store.SINKS:
        with tempfile.TemporaryDirectory() as folder, store.sink_named(name, Path(folder)) as sink:
            yield {name: sink}
    else:
        async with collecting() as collector:
            section = FlowCollector(address=f"127.0.0.1:{collector.port}", record_format=name)
            yield {name: CollectorSink(AggregatorConfig(flow_collector=section), CLUSTER)}


async def aggregate(wire: str, name: str) -> dict[str, float]:
    pipeline, incoming = Pipeline(Metadata(CLUSTER)), messages(wire)
    decoder = Decoder()
    async with sinks_named(name) as sinks, common.waiting_for(f"the records to reach the sink {name!r}"):
        pipeline.sinks = sinks
        tasks = [asyncio.create_task(sink.run()) for sink in sinks.values()]
        began, before = time.perf_counter(), time.process_time() + store.children_seconds()
        for message in incoming:
            if wire == "gRPC":
                await pipeline.feed(*protobuf.batches(message, "", print))
            elif flows := decoder.decode(message):
                await pipeline.feed(Batch.of(flows))
            while name in ("IPFIX", "JSON") and pipeline.exported - sinks[name].sent > 4 * halves.BATCH:
                await asyncio.sleep(0.001)  # the collector shares this event loop
        await pipeline.flush()
        for task in tasks:
            task.cancel()  # a sink flushes before it stops
            await asyncio.wait([task])
        took, used = time.perf_counter() - began, time.process_time() + store.children_seconds() - before
    assert pipeline.exported == _flow_count()
    records = 2 * pipeline.exported
    dropped = sum(sink.dropped for sink in sinks.values())
    return {"records/s": records / took, "records/processor s": records / used, "dropped": dropped}


def measure(row: str, progress: common.Progress) -> dict[str, float]:
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    wire, _, sink = row.removeprefix("aggregator: ").partition(" to ")
    if sink:
        return asyncio.run(aggregate(wire, sink))
    messages("gRPC")
    tracemalloc.start()
    try:
        asyncio.run(aggregate("gRPC", "nothing"))
        return {"MB/100,000 flows": tracemalloc.get_traced_memory()[1] / 1e6}
    finally:
        tracemalloc.stop()
