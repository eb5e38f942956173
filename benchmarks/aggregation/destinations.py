"""Destinations that count the aggregated records they receive."""

from __future__ import annotations

import asyncio
import gzip
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from aiohttp import web
from aiohttp.test_utils import RawTestServer

from benchmarks.aggregation.exporters import HOST
from tests.aggregator.sinks import servers

_RULE = b"to-api"  # once in each record


@dataclass
class Destination:
    settings: dict[str, object]
    count: Callable[[], Awaitable[int]]
    environment: dict[str, str] = field(default_factory=dict)


class _Counter(asyncio.Protocol):
    def __init__(self) -> None:
        self._records, self._rest = 0, b""

    def data_received(self, data: bytes) -> None:
        data = self._rest + data
        self._rest = data[1 - len(_RULE) :]
        self._records += data.count(_RULE)

    async def count(self) -> int:
        return self._records


@asynccontextmanager
async def _collector(form: str, folder: Path) -> AsyncIterator[Destination]:
    counter = _Counter()
    async with await asyncio.get_running_loop().create_server(lambda: counter, HOST, 0) as server:
        address = f"{HOST}:{server.sockets[0].getsockname()[1]}:tcp"
        section = {"enable": True, "address": address, "recordFormat": form}
        yield Destination({"flowCollector": section}, counter.count)


@asynccontextmanager
async def _log(folder: Path) -> AsyncIterator[Destination]:
    counter, path = _Counter(), folder / "flows.log"
    with path.open("w+b") as file:

        async def count() -> int:
            counter.data_received(file.read())
            return await counter.count()

        yield Destination({"flowLogger": {"enable": True, "path": str(path), "maxSize": 1000}}, count)


@asynccontextmanager
async def _clickhouse(scheme: str, folder: Path) -> AsyncIterator[Destination]:
    with servers.debians_clickhouse(folder) as server:
        server.tables = ("flows",)
        server.make_theias_tables()
        for name in ("egressNodeName", "appProtocolName", "httpVals"):
            server.sql(f"ALTER TABLE flows ADD COLUMN {name} String")

        async def count() -> int:
            await asyncio.sleep(0.1)
            return int(await asyncio.to_thread(server.sql, "SELECT count() FROM flows"))

        section = {"enable": True, "databaseURL": server.url(scheme), "commitInterval": "1s"}
        yield Destination({"clickHouse": section}, count, servers.LOGIN)


@asynccontextmanager
async def _s3(folder: Path) -> AsyncIterator[Destination]:
    """Run a minimal S3 upload endpoint. The tests' S3 server would use most of the CPU."""
    counter = _Counter()

    async def answer(request: web.BaseRequest) -> web.Response:
        if request.method == "PUT":
            counter.data_received(gzip.decompress(await request.content.read()))
        return web.Response(headers={"x-amz-bucket-region": "us-west-2"})

    async with RawTestServer(answer, host=HOST) as server:
        environment = {
            "AWS_ENDPOINT_URL": f"http://{HOST}:{server.port}",
            "AWS_EC2_METADATA_DISABLED": "true",
            **dict.fromkeys(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), "dummy"),
        }
        section = {"enable": True, "bucketName": "flows", "region": "us-west-2", "uploadInterval": "1s"}
        yield Destination({"s3Uploader": section}, counter.count, environment)


Output = Callable[[Path], AbstractAsyncContextManager[Destination]]
OUTPUTS: dict[str, Output] = {
    "IPFIX": partial(_collector, "IPFIX"),
    "JSON": partial(_collector, "JSON"),
    "log": _log,
    "ClickHouse": partial(_clickhouse, "tcp"),
    "S3": _s3,
}
