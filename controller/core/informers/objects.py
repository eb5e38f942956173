"""A cache that returns the newer of an object's watched state and the response to its last write.

Writes carry the resourceVersion, so a stale write fails with Conflict and the watch delivers the change.
"""

from __future__ import annotations

from typing import Any, Generic, Protocol, TypeVar

import msgspec

from apis.kubernetes.meta import ObjectMeta
from client.rest import RestClient
from controller.core.informers.inputs import Key
from controller.core.informers.tables import Table


class Versioned(Protocol):
    @property
    def metadata(self) -> ObjectMeta: ...


T = TypeVar("T", bound=Versioned)


class Objects(Generic[T]):
    """Reads and patches the objects in a watch cache, which stores them whole as type ``shape``."""

    def __init__(self, client: RestClient, table: Table[T], shape: type[T]) -> None:
        self.table = table
        self._client = client
        self._decode = msgspec.json.Decoder(shape).decode
        self._answers: dict[Key, T] = {}  # write responses newer than the watch

    def get(self, key: Key) -> T | None:
        heard = self.table.heard.get(key)
        answer = self._answers.get(key)
        if answer is None:
            return heard
        if heard is not None and _version(heard) < _version(answer):
            return answer
        del self._answers[key]
        return heard

    async def patch(self, seen: T, document: dict[str, Any], subresource: str = "") -> T:
        """Patch the object unless it has changed since ``seen``, and return the result.

        Raises ApiError, ConnectionFailed.
        """
        namespace, name = seen.metadata.namespace, seen.metadata.name
        path = self.table.resource.path(name, namespace, subresource)
        based_on = {"metadata": {"resourceVersion": seen.metadata.resource_version}}
        answer = self._decode(await self._client.patch(path, {**document, **based_on}))
        self._answers[namespace, name] = answer
        return answer


def _version(thing: Versioned) -> int:
    return numbered(thing.metadata.resource_version)


def numbered(version: str) -> int:
    """Parse a resourceVersion as a number (larger is newer), or return 0."""
    return int(version) if version.isdecimal() else 0
