"""What is kept of the objects of a resource, for admission rules and for whoever writes them.

    tiers = watches.add(Table(TIERS, "Tier", Tier, lambda tier: tier.spec.priority))
    tiers.objects[("", "emergency")]            # 50

Rules run in threads when the object is large, while the event loop goes on writing here: they may look a key
up, take a length, or copy (``list(table.objects.values())``), each of which is one step for Python.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Generic, TypeVar

import msgspec

from apiserver.errors import unavailable
from client.reflector import Reflector
from client.resources import Resource
from controller.informers.inputs import Input, Key, Operation, Queue

Value = TypeVar("Value")
Listener = Callable[[Key, Value | None, Value | None], None]  # an object's old and new value


class Metadata(msgspec.Struct):
    """What the partial struct of a table has as ``metadata``."""

    name: str = ""
    namespace: str = ""
    uid: str = ""


class _AtOnce(Queue):
    """Hands each operation on as it comes, instead of keeping it for a batch."""

    def __init__(self, apply: Callable[[Operation], None]) -> None:
        super().__init__()
        self._apply = apply

    def put(self, operation: Operation) -> None:
        self._apply(operation)


class Table(Generic[Value]):
    """The objects of one resource, each reduced to a value.

    ``shape`` is the partial struct (msgspec) that an object is decoded into; its ``metadata``
    has the fields of a Metadata. ``reduce`` takes from it what is kept, None for nothing. ``changed`` may be
    overridden to keep an index.
    """

    def __init__(
        self, resource: Resource, kind: str, shape: type[Any], reduce: Callable[[Any], Value | None]
    ) -> None:
        self.resource = resource
        self.kind = kind
        self.input = Input(
            resource.plural, kind, msgspec.json.Decoder(shape).decode, _AtOnce(self._operation)
        )
        self._reduce = reduce
        self._values: dict[Key, Value] = {}
        self._reflector: Reflector | None = None
        self._listeners: list[Listener[Value]] = []

    @property
    def listed(self) -> bool:
        """Everything that exists is known. A resource that the cluster does not have has no objects."""
        if self._reflector is not None and self._reflector.unlisted:
            return self.missing
        return self.input.listed or self.missing

    @property
    def missing(self) -> bool:
        """The cluster does not have the resource. It may answer so while it starts."""
        return self._reflector is not None and self._reflector.missing

    @property
    def objects(self) -> Mapping[Key, Value]:
        """By (namespace, name). Raises StatusError (503) while it is not known what exists."""
        self.require()
        return {} if self.missing else self._values

    @property
    def heard(self) -> Mapping[Key, Value]:
        """By (namespace, name): what has been heard of until now, and not been deleted."""
        return self._values

    def require(self) -> None:
        """Raises StatusError (503) while it is not known what exists: better no answer than a wrong one."""
        if not self.listed:
            raise unavailable(
                f"antrea-controller has not read the cluster's {self.resource.plural} yet; try again"
            )

    def followed(self, reflector: Reflector) -> None:
        """It keeps the table up to date from now on."""
        self._reflector = reflector

    @contextmanager
    def told(self, listener: Listener[Value]) -> Iterator[None]:
        """Tell it of every change from now on, until the end of the ``with`` block."""
        self._listeners.append(listener)
        try:
            yield
        finally:
            self._listeners.remove(listener)

    def changed(self, key: Key, old: Value | None, new: Value | None) -> None:
        """An object came, changed or went (``new`` is None)."""

    def _operation(self, operation: Operation) -> None:
        new = None if operation.value is None else self._reduce(operation.value)
        old = self._values.get(operation.key)
        if new is None:
            self._values.pop(operation.key, None)
        else:
            self._values[operation.key] = new
        self.changed(operation.key, old, new)
        for listener in self._listeners:
            listener(operation.key, old, new)
