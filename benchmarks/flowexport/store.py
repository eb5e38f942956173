"""Measure the write rate of the embedded store and each sink, and query latency on a populated store.

ClickHouse and S3 are the tests' loopback servers (``tools/setup --sinks``). CPU time covers this process, the
ClickHouse driver and the S3 server, but not the ClickHouse server.
"""

from __future__ import annotations

import asyncio
import logging
import os
import random
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any

from aggregator import config
from aggregator.sinks import columnar
from aggregator.sinks.batching import BatchingSink
from aggregator.sinks.clickhouse import ClickHouseSink
from aggregator.sinks.logfile import LogSink
from aggregator.sinks.s3 import S3Sink
from aggregator.store.sink import FlowStore
from apis.flow.query import FlowQuery
from benchmarks import common
from tests.aggregator.sinks import servers
from tests.aggregator.store.shop import NOW, decided, flow

RECORDS, BATCH = 200_000, 10_000
STORED, SECONDS = 10_000_000, 5 * 3600
SINKS = ["store", "log", "ClickHouse tcp", "ClickHouse http", "S3 CSV", "S3 Parquet"]
QUESTIONS = {
    "the newest": FlowQuery(),
    "--denied --policy --since 1h": FlowQuery(denied=True, policy="ns-7/guard", since=3600),
    "--to CIDR": FlowQuery(destination="192.0.2.0/25"),
    "-n --to outside --top bytes": FlowQuery(namespace="ns-7", destination="outside", top="bytes"),
    "-n --suggest-policy": FlowQuery(namespace="ns-7", allowed=True, top="packets", limit=10_000),
    "--top bytes": FlowQuery(top="bytes"),
    "--top connections": FlowQuery(top="connections"),
}
TITLE = f"Sinks, and queries of {STORED:,} stored records"
ROWS = [*(f"sink: {name}" for name in SINKS), *(f"query: {name}" for name in QUESTIONS)]
COLUMNS = ["what", "records/s", "records/processor s", "ms", "processor ms", "rows", "file MB"]


def batches() -> Iterator[list[Any]]:
    """Yield records of 2,000 Pods in 50 Namespaces, each with five peers (one external); 1% are denied."""
    chance = random.Random(1)

    def record() -> Any:
        one, peer = chance.randrange(2000), chance.randrange(5)
        other = (one * 7 + peer) % 2000
        more = decided("ingress", 1 if chance.random() > 0.01 else 2, f"ns-{other % 50}/guard", 2, "rule")
        for end, number in (("source", one), ("destination", other)):
            more[f"{end}_node_name"] = f"node-{number % 30}"
            more[f"{end}_pod_labels"] = f'{{"app":"app-{number % 200}","pod-template-hash":"6d4b75cb6d"}}'
        source, to = (f"ns-{number % 50}/app-6d4b75cb6d-{number:05}" for number in (one, other))
        sent = chance.randrange(100_000)
        return flow(source, to if peer else f"192.0.2.{other % 250}", 443, sent, throughput=sent * 8, **more)

    for _ in range(common.size(RECORDS // BATCH, smoke=1)):
        yield [record() for _ in range(common.size(BATCH, smoke=10))]


@contextmanager
def sink_named(name: str, folder: Path) -> Iterator[BatchingSink]:
    kind, _, variant = name.partition(" ")
    if kind == "store":
        yield FlowStore(config.FlowStore(path=str(folder)), lambda: NOW - SECONDS)
    elif kind == "log":
        yield LogSink(config.FlowLogger(path=str(folder / "flows.log")))
    elif not servers.INSTALLED:
        raise SystemExit(f"the row {name} needs `tools/setup --sinks`")
    elif kind == "ClickHouse":
        with servers.debians_clickhouse(folder) as server:
            server.make_theias_tables()
            yield ClickHouseSink(config.ClickHouse(database_url=server.url(variant)), "")
    else:
        with servers.s3() as client:
            client.create_bucket(Bucket="flows")
            yield S3Sink(config.S3Uploader(bucket_name="flows", record_format=variant))


def children_seconds() -> float:
    """Return the CPU seconds of terminated child processes."""
    return sum(os.times()[2:4])


async def write(name: str, folder: Path) -> dict[str, float]:
    took = used = 0.0
    with sink_named(name, folder) as sink:
        for batch in batches():
            began, before, due = time.perf_counter(), time.process_time(), sink.sent + len(batch)
            sink.take(batch)
            while sink.sent < due:
                await sink.flush()
                assert not sink.problem, sink.problem
                assert not sink.dropped, f"the sink {name!r} dropped {sink.dropped} records"
            took, used = took + time.perf_counter() - began, used + time.process_time() - before
        before = children_seconds()
        sink.close()
        used += children_seconds() - before
    return {"records/s": RECORDS / took, "records/processor s": RECORDS / used}


@cache
def filled() -> tempfile.TemporaryDirectory[str]:
    """Return the directory of a store populated by repeating the same records with later timestamps."""
    folder, rounds = tempfile.TemporaryDirectory(), common.size(STORED // RECORDS, smoke=2)
    asyncio.run(write("store", Path(folder.name)))
    with columnar.connect(f"{folder.name}/flows.duckdb") as database:
        for number in range(1, rounds):
            times = ("received", "flowStartSeconds", "flowEndSeconds")
            later = ", ".join(f"{name} + {number * SECONDS // rounds} AS {name}" for name in times)
            database.execute(
                f"INSERT INTO flows SELECT * REPLACE (sequence + {number * RECORDS} AS sequence, {later}) "
                f"FROM flows WHERE received = {NOW - SECONDS}"
            )
    return folder


async def ask(query: FlowQuery, folder: str) -> dict[str, float]:
    store = FlowStore(config.FlowStore(path=folder), lambda: NOW)
    await store.flush()  # opens the file
    began, before = time.perf_counter(), time.process_time()
    answer = await store.ask(query)
    took, used = time.perf_counter() - began, time.process_time() - before
    store.close()
    size = store.path.stat().st_size / 1e6
    return {"ms": took * 1000, "processor ms": used * 1000, "rows": len(answer.rows), "file MB": size}


def measure(row: str, progress: common.Progress) -> dict[str, float]:
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    kind, _, name = row.partition(": ")
    if kind == "query":
        return asyncio.run(ask(QUESTIONS[name], filled().name))
    with tempfile.TemporaryDirectory() as folder:
        return asyncio.run(write(name, Path(folder)))
