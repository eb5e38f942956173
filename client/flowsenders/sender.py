"""The base class and TLS settings of flow senders."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field

from apis.flow.record import Flow
from client.flowsenders.address import Address
from runtime import memoryfile

BATCH = 256  # records that are encoded in one step of the event loop


class CollectorError(ConnectionError):
    """The connection to a collector failed. Close the sender and reconnect."""


@dataclass(frozen=True)
class ClientTLS:
    """Client TLS settings, in PEM. ``ca`` defaults to the system's CAs, ``server_name`` to the host."""

    ca: bytes = b""
    server_name: str = ""
    certificate: bytes = b""
    key: bytes = field(default=b"", repr=False)
    minimum_version: ssl.TLSVersion | None = None  # gRPC has no such setting: 1.2 or 1.3

    def context(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cadata=self.ca.decode() or None)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # see client.endpoint.tls_context
        context.minimum_version = self.minimum_version or ssl.TLSVersion.TLSv1_2
        if self.certificate:
            with memoryfile.temporary_path(self.certificate + b"\n" + self.key) as file:
                context.load_cert_chain(file, password="")
        return context


class Sender(ABC):
    """One connection to a collector. It keeps no queue: ``send`` waits while the collector does not read."""

    dropped = 0  # records too large for a message
    shortened = 0  # records sent without HTTP requests and labels, to fit a message

    def __init__(self, address: Address, timeout: float) -> None:
        self.address = address
        self._timeout = timeout

    @property
    def works(self) -> bool:
        """Whether the collector can be assumed to receive records, unless the last call has failed."""
        return True

    async def open(self, tls: ClientTLS) -> None:
        """Connect to the collector. Raises CollectorError."""
        try:
            async with self._failing("cannot be reached"):
                await self._open(tls)
        except BaseException:
            await self.close()
            raise

    async def send(self, flows: Sequence[Flow]) -> None:
        """Send the records. Raises CollectorError, possibly after some have arrived."""
        for start in range(0, len(flows), BATCH):
            async with self._failing("takes no records"):
                await self._write(flows[start : start + BATCH], int(time.time()))
            await asyncio.sleep(0)

    async def check(self) -> None:
        """Raise CollectorError if the connection is known to be closed. Sends no record."""
        async with self._failing("takes no records"):
            await self._write((), int(time.time()))

    @abstractmethod
    async def close(self) -> None:
        """Close the connection, waiting briefly for pending data. Never raises."""

    @abstractmethod
    async def _open(self, tls: ClientTLS) -> None: ...

    @abstractmethod
    async def _write(self, flows: Sequence[Flow], now: int) -> None: ...

    @contextlib.asynccontextmanager
    async def _failing(self, what: str) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(self._timeout):
                yield
        except (OSError, ValueError) as error:
            reason = str(error) or "it has closed the connection"
            if isinstance(error, TimeoutError):
                reason = f"no progress within {self._timeout:g} s"
            raise CollectorError(
                f"the collector {self.address} ({self.address.protocol}) {what}: {reason}"
            ) from error
