"""Files in a bucket of a server on loopback."""

from __future__ import annotations

import csv
import gzip
import io
import re
from collections.abc import Iterator
from typing import Any

import msgspec
import pytest

from aggregator import config
from aggregator.sinks.s3 import S3Sink
from apis.flow.record import Flow
from tests.aggregator.sinks import servers
from tests.aggregator.store.shop import NASTY, NOW, flow, put

pytestmark = [pytest.mark.daemons, servers.needs_servers]


@pytest.fixture(scope="module", autouse=True)
def s3() -> Iterator[Any]:
    with servers.s3() as client:
        yield client


def files(s3: Any, bucket: str) -> dict[str, bytes]:
    keys = [each["Key"] for each in s3.list_objects_v2(Bucket=bucket)["Contents"]]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


async def test_csv_has_upstreams_names_order_and_quotes(s3: Any) -> None:
    s3.create_bucket(Bucket="csv")
    settings = config.S3Uploader(enable=True, bucket_name="csv", bucket_prefix="a/b")
    labels = '{"a":"b","c":"d"}'
    record = flow(source_pod_labels=labels, cluster_uuid="cluster", egress_name=NASTY, egress_node_name="n")
    await put(servers.configured(s3_uploader=settings), record)
    ((key, body),) = files(s3, "csv").items()
    assert re.fullmatch(r"a/b/records-\w+\.csv\.gz", key)
    (row,) = csv.reader(gzip.decompress(body).decode().splitlines(), quotechar="'")
    assert ",".join(row[8:20]) == "80,6,4,1200,4,1200,3,300,3,300,web,shop"
    assert (row[1], row[40], row[48], row[50][:5], row[52:]) == (str(NOW), labels, "cluster", "'=cmd", ["n"])


async def test_parquet_is_read_by_another_library(s3: Any) -> None:
    from pyarrow.parquet import ParquetFile

    s3.create_bucket(Bucket="parquet")
    records = [flow(), flow(http_vals=NASTY + "x" * 2**20)]
    await put(S3Sink(config.S3Uploader(bucket_name="parquet", record_format="Parquet")), *records)
    ((key, body),) = files(s3, "parquet").items()
    assert re.fullmatch(r"records-\w+\.parquet", key)
    assert msgspec.convert(ParquetFile(io.BytesIO(body)).read().to_pylist(), list[Flow]) == records


async def test_records_wait_for_their_bucket_and_files_have_a_limit(s3: Any) -> None:
    sink = S3Sink(config.S3Uploader(bucket_name="late", compress=False, max_records_per_file=2))
    sink.take([flow()] * 5)
    assert not await sink.flush()
    assert "NoSuchBucket" in sink.problem
    s3.create_bucket(Bucket="late")
    for _ in range(3):
        await put(sink)
    assert sorted(body.count(b"\n") for body in files(s3, "late").values()) == [1, 2, 2]


async def test_a_bucket_with_object_lock_accepts_records(s3: Any) -> None:
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
    await put(S3Sink(config.S3Uploader(bucket_name="locked", compress=False)), flow())
    assert [body.count(b"\n") for body in files(s3, "locked").values()] == [1]
