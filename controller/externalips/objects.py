"""The newest state of objects that are followed and written: the watch's, or what a write was answered with.

A write names the version that it is based on. Who has overlooked a change gets a Conflict, and the change
itself comes with the watch; an old event after a write changes nothing.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Generic, Protocol, TypeVar

import msgspec

from apis.addresses import AddressError, IPAddress, from_bytes, to_bytes
from apis.kubernetes.meta import ObjectMeta
from client.rest import RestClient
from controller.informers.inputs import Key
from controller.informers.tables import Table

# Whether a pool certainly does not exist, and is not only unheard of. Asked before an address is taken away.
IsGone = Callable[[str], Awaitable[bool]]


class Versioned(Protocol):
    @property
    def metadata(self) -> ObjectMeta: ...


T = TypeVar("T", bound=Versioned)


class Objects(Generic[T]):
    """Those of one table, whose values are whole objects of type ``shape``."""

    def __init__(self, client: RestClient, table: Table[T], shape: type[T]) -> None:
        self.table = table
        self._client = client
        self._decode = msgspec.json.Decoder(shape).decode
        self._answers: dict[Key, T] = {}  # that the watch has not caught up with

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
        """The object after the change to what was ``seen``. Raises ApiError, ConnectionFailed."""
        namespace, name = seen.metadata.namespace, seen.metadata.name
        path = self.table.resource.path(name, namespace, subresource)
        based_on = {"metadata": {"resourceVersion": seen.metadata.resource_version}}
        answer = self._decode(await self._client.patch(path, {**document, **based_on}))
        self._answers[namespace, name] = answer
        return answer


def _version(thing: Versioned) -> int:
    return numbered(thing.metadata.resource_version)


def numbered(version: str) -> int:
    """Kubernetes' versions are numbers, the larger the newer."""
    return int(version) if version.isdecimal() else 0


def parsed(text: str) -> IPAddress | None:
    """An address that an object may have; None where it has none."""
    try:
        return from_bytes(to_bytes(text))
    except AddressError:
        return None
