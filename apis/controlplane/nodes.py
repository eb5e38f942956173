"""The summaries of all Nodes, which the controller sends on an agent's stream as one object.

A ``NodeSummaries`` object has metadata and ``nodes``, a JSON list of partial Node objects
(`apis.kubernetes.nodes`). A ``NodeSummariesPatch`` has the added and changed ``nodes``, and the ``deleted``
ones. In protobuf, these are the fields 1, 2 and 3, and each list is compressed with zlib: every agent
receives every Node, and Nodes have most of their labels in common.

Both have a ``digest`` (field 4) of all summaries. An agent that passes the current one when it opens a watch
gets an empty patch instead of all Nodes, from any replica.
"""

from __future__ import annotations

import hashlib
import zlib
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import ClassVar

import msgspec

from apis import envelope
from apis.meta import v1 as meta
from apis.record import Media

KIND = "NodeSummaries"
PATCH_KIND = "NodeSummariesPatch"
NAME = "cluster"
PARAMETER = "nodeSummaries"  # of /agentwatch
FORMAT = "1"  # the parameter's value; a controller sends no summaries for a format that it does not know
DIGEST_PARAMETER = "nodeDigest"
MAX_BYTES = 48 << 20  # of an uncompressed list; an agent refuses events of over 64 MiB

_decode_list = msgspec.json.Decoder(list[msgspec.Raw]).decode


@dataclass(frozen=True, slots=True, eq=False)
class _Body:
    summaries: Sequence[bytes]
    deleted: Sequence[bytes] = ()
    digest: str = field(default="", kw_only=True)

    def encode(self, media: Media, view: str | None, version: str) -> bytes:
        steps = self.encode_in_steps(media, view, version)
        while True:
            try:
                next(steps)
            except StopIteration as end:
                return bytes(end.value)

    def encode_in_steps(self, media: Media, view: str | None, version: str) -> Generator[None, None, bytes]:
        metadata = {"name": NAME, "resourceVersion": version}
        if media is Media.JSON:
            nodes, deleted = (list(map(msgspec.Raw, each)) for each in (self.summaries, self.deleted))
            document = {"metadata": metadata, "nodes": nodes, "deleted": deleted, "digest": self.digest}
            return msgspec.json.encode(document)
        body = envelope.field(1, meta.encode_object_meta(metadata))
        body += envelope.field(2, (yield from _compress(self.summaries)))
        body += envelope.field(3, (yield from _compress(self.deleted)))
        return body + envelope.field(4, self.digest.encode())


@dataclass(frozen=True, slots=True, eq=False)
class NodeSummaries(_Body):
    """All Nodes, as a `apis.record.Record`."""

    span: frozenset[str] = frozenset()
    name: ClassVar[str] = NAME
    namespace: ClassVar[str] = ""
    uid: ClassVar[str] = ""
    labels: ClassVar[Mapping[str, str]] = {}
    has_views: ClassVar[bool] = False

    @property
    def size(self) -> int:
        """The approximate bytes that this version does not share with others."""
        return 64 * len(self.summaries)

    def tombstone(self, media: Media, version: str) -> bytes:
        return _Body(()).encode(media, None, version)


class NodeSummariesPatch(_Body):
    """The changed and deleted Nodes, as a `apis.record.Delta`."""

    kind = PATCH_KIND
    nodes = None  # it concerns every agent

    @property
    def size(self) -> int:
        return sum(map(len, (*self.summaries, *self.deleted)))


def compute_digest(summaries: Iterable[bytes]) -> str:
    """Return a digest that does not depend on the order of the summaries."""
    return hashlib.sha256(b"\n".join(sorted(summaries))).hexdigest()


def decode_digest(message: bytes) -> str:
    """Return the ``digest`` of a protobuf message, or "" if it has no usable one. Raises EnvelopeError."""
    value = dict(envelope.fields(message)).get(4)
    return value.decode() if isinstance(value, bytes) and value.isalnum() and len(value) <= 128 else ""


def decode(message: bytes) -> Iterator[list[msgspec.Raw]]:
    """Yield the ``nodes`` and then the ``deleted`` of a protobuf message. Raises EnvelopeError."""
    fields = {number: value for number, value in envelope.fields(message) if isinstance(value, bytes)}
    for number in (2, 3):
        try:
            yield _decode_list(zlib.decompressobj().decompress(fields.get(number, b""), MAX_BYTES))
        except (zlib.error, msgspec.DecodeError, RecursionError) as error:
            raise envelope.EnvelopeError(f"the Node summaries are invalid or too large: {error}") from error


def _compress(documents: Sequence[bytes]) -> Generator[None, None, bytes]:
    """Compress the documents as a JSON list, one per step."""
    compressor = zlib.compressobj()
    parts = [compressor.compress(b"[")]
    for index, document in enumerate(documents):
        parts.append(compressor.compress(b"," + document if index else document))
        yield
    return b"".join((*parts, compressor.compress(b"]"), compressor.flush()))
