"""Blocking clients for ClickHouse's native protocol (tcp:// and tls://) and its HTTP interface."""

from __future__ import annotations

import gzip
import http.client
import logging
import os
import ssl
from base64 import b64encode
from collections.abc import Mapping, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import certifi
import msgspec

from aggregator import config
from aggregator.sinks.batching import Refused, Unavailable, library
from aggregator.sinks.columns import PLACES
from aggregator.sinks.workerprocess import Worker
from apis.flow.batch import Batch
from client.endpoint import tls_context

TIMEOUT = 20.0  # seconds of silence
ANSWER_BYTES = 1 << 20
_BITS = {"UInt8": 8, "UInt16": 16, "UInt32": 32, "UInt64": 64, "DateTime": 32}
_UNPARSABLE = tuple(f"Code: {code}{end}" for code in (6, 26, 27, 41, 72, 117) for end in ".,")
_unpack = msgspec.msgpack.Decoder(Batch).decode


def connection_to(settings: config.ClickHouse, ca_file: Path) -> Native | Http:
    """Return a connection for the URL's protocol. Raises ConfigurationError."""
    scheme, host, port = settings.server()
    arguments = settings, host, port, scheme in ("tls", "https"), ca_file
    return Http(*arguments) if scheme.startswith("http") else Native(_Driver(*arguments))


class _Connection:
    """The base class of ClickHouse connections.

    ``insert`` takes the column types by name, and returns the number of records. ``rows`` and ``insert``
    raise Unavailable and Refused.
    """

    def __init__(
        self, settings: config.ClickHouse, host: str, port: int, secure: bool, ca_file: Path
    ) -> None:
        self._settings, self._host, self._port, self._secure = settings, host, port, secure
        public = (
            ssl.get_default_verify_paths().cafile or certifi.where()
        )  # the image has none of the system's
        self._ca_file = str(ca_file) if settings.tls.ca_cert else public
        self._timeout = TIMEOUT
        self._user = os.environ.get("CH_USERNAME") or "default"
        self._password = os.environ.get("CH_PASSWORD", "")

    def close(self) -> None:
        pass

    def _tls(self) -> ssl.SSLContext:
        try:
            return tls_context(ca_file=self._ca_file, insecure=self._settings.tls.insecure_skip_verify)
        except OSError as error:
            raise Unavailable(
                f"clickHouse.tls.caCert needs a certificate in {self._ca_file}: {error}"
            ) from error

    def _said(self, problem: object) -> str:
        text = " ".join(str(problem).partition("Stack trace")[0].split())[:400]
        return f"ClickHouse at {self._settings.database_url}: {text}"


class Http(_Connection):
    def rows(self, sql: str) -> list[list[str]]:
        rows = [line.split("\t") for line in self._post(f"{sql} FORMAT TabSeparated", b"").splitlines()]
        return [row for row in rows if len(row) > 2]

    def insert(self, columns: Mapping[str, str], chunks: Sequence[bytes]) -> int:
        self._post(f"INSERT INTO flows ({', '.join(columns)}) FORMAT JSONEachRow", b"".join(chunks))
        return sum(chunk.count(b"\n") for chunk in chunks)

    def _post(self, sql: str, body: bytes) -> str:
        query = {"database": self._settings.database, "input_format_skip_unknown_fields": 1, "query": sql}
        headers = {"Authorization": "Basic " + b64encode(f"{self._user}:{self._password}".encode()).decode()}
        if body and self._settings.compress:
            body, headers["Content-Encoding"] = gzip.compress(body, 1), "gzip"
        try:
            with closing(self._connect()) as connection:
                connection.request("POST", f"/?{urlencode(query)}", body, headers)
                response = connection.getresponse()
                text = response.read(ANSWER_BYTES).decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            raise Unavailable(self._said(error)) from error
        if response.status != 200:
            failure = Refused if text.startswith(_UNPARSABLE) else Unavailable
            raise failure(self._said(text or response.status))
        return text

    def _connect(self) -> http.client.HTTPConnection:
        if self._secure:
            return http.client.HTTPSConnection(
                self._host, self._port, timeout=self._timeout, context=self._tls()
            )
        return http.client.HTTPConnection(self._host, self._port, timeout=self._timeout)


class Native:
    """A client for ClickHouse's native protocol. Its driver adds a third to the aggregator's CPU use."""

    def __init__(self, driver: _Driver) -> None:
        worker = Worker("ClickHouse's driver", driver)
        self.rows, self.insert = partial(worker.call, "rows"), partial(worker.call, "insert")
        self.close = worker.close


class _Driver(_Connection):
    _client: Any = None

    def rows(self, sql: str) -> list[list[str]]:
        rows: list[list[str]] = self._execute(sql)
        return rows

    def insert(self, columns: Mapping[str, str], chunks: Sequence[bytes]) -> int:
        """Insert the chunks, each a Batch in MessagePack, and return the number of records."""
        data: dict[str, list[Any]] = {name: [] for name in columns}
        for batch in map(_unpack, chunks):
            for name, values in data.items():
                values += batch.column(PLACES[name])
        fitted = [_fitted(data[name], kind) for name, kind in columns.items()]
        self._execute(f"INSERT INTO flows ({', '.join(columns)}) VALUES", fitted, columnar=True)
        return len(fitted[0])

    def close(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            client.disconnect()

    def _execute(self, *arguments: Any, **options: Any) -> Any:
        driver = library("clickhouse_driver")
        logging.getLogger(driver.__name__).setLevel(logging.ERROR)  # or each attempt logs a traceback
        try:
            self._client = self._client or self._connect(driver)
            return self._client.execute(*arguments, **options)
        except (driver.errors.TypeMismatchError, TypeError, AttributeError) as error:
            self.close()
            raise Refused(self._said(f"a column has another type than in Theia's table: {error}")) from error
        except (driver.errors.Error, OSError, EOFError, ValueError) as error:
            self.close()
            silent = isinstance(error, driver.errors.SocketTimeoutError)  # it says only a number
            raise Unavailable(self._said("timed out" if silent else error)) from error

    def _connect(self, driver: Any) -> Any:
        if self._secure:
            self._tls()  # for its sentence about the certificate
        verify = not self._settings.tls.insecure_skip_verify
        return driver.Client(
            self._host,
            self._port,
            self._settings.database,
            self._user,
            self._password,
            client_name="flow-aggregator",
            compression="lz4" if self._settings.compress else False,
            send_receive_timeout=self._timeout,
            secure=self._secure,
            verify=verify,
            check_hostname=verify,
            ca_certs=self._ca_file,
        )


def _fitted(values: list[Any], kind: str) -> list[Any]:
    """Replace numbers that overflow the column's type with 0, so that one record cannot fail the batch."""
    bits = _BITS.get(kind.partition("(")[0])
    if bits is None or type(values[0]) is str or not max(values) >> bits:
        return values
    return [0 if value >> bits else value for value in values]
