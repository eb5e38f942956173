"""Upload flow records as files to an S3 bucket, or to the compatible service at AWS_ENDPOINT_URL.

Credentials come from the standard AWS credential chain.
"""

from __future__ import annotations

import base64
import hashlib
import time
import zlib
from collections.abc import Iterator, Sequence
from operator import itemgetter
from pathlib import Path
from typing import Any

from msgspec.structs import astuple

from aggregator import config
from aggregator.sinks import columns
from aggregator.sinks.batching import BatchingSink, Refused, Unavailable, json_lines, library
from apis.flow import csvtext
from apis.flow.record import Flow

TIMEOUT = 20  # seconds of silence
# Of a record's values, with the time behind them.
_PLACES = [*map(columns.PLACES.__getitem__, columns.S3), -1, *map(columns.PLACES.__getitem__, columns.EGRESS)]
_row = itemgetter(*_PLACES)


class S3Sink(BatchingSink):
    queue_bytes = 192 << 20
    batch_bytes = 64 << 20

    def __init__(self, settings: config.S3Uploader) -> None:
        super().__init__("s3Uploader", config.seconds(settings.upload_interval))
        self.batch_records = settings.max_records_per_file
        self._settings = settings
        self._client: Any = None

    def pack(self, flows: Sequence[Flow]) -> bytes:
        if self._settings.record_format == "Parquet":
            return super().pack(flows)
        now = (int(time.time()),)
        return json_lines([_row(astuple(flow) + now) for flow in flows])

    def write(self, chunks: Sequence[bytes]) -> None:
        settings = self._settings
        if settings.record_format == "Parquet":
            suffix, body = "parquet", _parquet(chunks, settings.compress)
        elif settings.compress:
            packer = zlib.compressobj(3, wbits=31)
            suffix, body = "csv.gz", b"".join([*map(packer.compress, _csv(chunks)), packer.flush()])
        else:
            suffix, body = "csv", b"".join(_csv(chunks))
        # A retried batch starts with the same records, so it overwrites an upload that did succeed.
        stem = hashlib.sha256(b"%d %b" % (self.sent, chunks[0])).hexdigest()[:20]
        self._upload(f"{settings.bucket_prefix.rstrip('/')}/records-{stem}.{suffix}".lstrip("/"), body)

    def close(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            client.close()

    def _upload(self, key: str, body: bytes) -> None:
        errors, bucket = library("botocore.exceptions"), self._settings.bucket_name
        # Buckets with Object Lock require a checksum. Content-MD5 is the one that all S3 servers know.
        checksum = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
        try:
            self._client = self._client or self._connect()
            self._client.put_object(Bucket=bucket, Key=key, Body=body, ContentMD5=checksum)
        except (errors.BotoCoreError, errors.ClientError, ValueError) as error:
            self.close()  # a new client reloads the credentials
            raise Unavailable(f"the bucket {bucket}: {error}") from error

    def _connect(self) -> Any:
        options = library("botocore.config").Config(
            connect_timeout=TIMEOUT,
            read_timeout=TIMEOUT,
            retries={"total_max_attempts": 1},
            request_checksum_calculation="when_required",  # not every other server knows AWS's checksums
        )
        return (
            library("botocore.session").Session().create_client("s3", self._settings.region, config=options)
        )


def _csv(chunks: Sequence[bytes]) -> Iterator[bytes]:
    """Yield CSV with upstream's single quotes, in large parts, because zlib waits for the GIL after each."""
    for start in range(0, len(chunks), 32):
        yield b"".join([csvtext.of_json(chunk, "'") for chunk in chunks[start : start + 32]])


def _parquet(chunks: Sequence[bytes], compress: bool) -> bytes:
    import duckdb

    from aggregator.sinks import columnar

    options = f"FORMAT parquet, COMPRESSION {'zstd' if compress else 'uncompressed'}, USE_TMP_FILE false"
    with (
        columnar.connect() as database,
        columnar.selection(chunks) as records,
        columnar.memory_file() as path,
    ):
        try:
            database.execute(f"COPY ({records}) TO '{path}' ({options})")
        except duckdb.Error as error:
            raise Refused(f"a batch cannot be written as Parquet: {error}") from error
        return Path(path).read_bytes()
