"""Watch caches for admission rules and reconcilers.

    tiers = watches.add(Table(TIERS, "Tier", Tier, lambda tier: tier.spec.priority))
    tiers.objects[("", "emergency")]            # 50

Rules for large objects run in threads while the event loop updates the cache. They may use only atomic
operations: a key lookup, ``len``, or a copy (``list(table.objects.values())``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Generic, TypeVar

import msgspec

from apis.kubernetes.meta import IdentityMeta
from apiserver.errors import unavailable
from client.informer import KeyedInformer, string_key, tuple_key
from client.reflector import Reflector
from client.resources import Resource
from controller.core.informers.inputs import MALFORMED, Key, logger

Value = TypeVar("Value")
Listener = Callable[[Key, Value | None, Value | None], None]  # an object's old and new value


class _Informer(KeyedInformer[Key, Value]):
    """Counts and logs malformed objects as the computation's inputs do."""

    def __init__(self, plural: str, kind: str, read: Callable[[bytes | msgspec.Raw], Value | None]) -> None:
        super().__init__(kind, read, tuple_key)
        self._plural = plural

    def _report_malformed(self, identity: IdentityMeta, reason: str) -> None:
        MALFORMED.labels(self._plural).inc()
        if self.malformed.get(tuple_key(identity)) != reason:
            logger.warning("%s %s is malformed and skipped: %s", self._kind, string_key(identity), reason)


class Table(Generic[Value]):
    """An informer of one resource that rejects reads until it is synced.

    Objects are decoded into the partial struct ``shape``.
    ``reduce`` returns the value to keep, or None to skip the object. Override ``changed`` to maintain an
    index.
    """

    def __init__(
        self, resource: Resource, kind: str, shape: type[Any], reduce: Callable[[Any], Value | None]
    ) -> None:
        self.resource = resource
        self.kind = kind
        decode = msgspec.json.Decoder(shape).decode
        self.input = _Informer[Value](resource.plural, kind, lambda raw: reduce(decode(raw)))
        self.input.on_object(self._notify)
        self._reflector: Reflector | None = None
        self._listeners: list[Listener[Value]] = []

    @property
    def listed(self) -> bool:
        """Whether the cache is synced. A resource that is not served counts as synced and empty."""
        if self._reflector is not None and self._reflector.unlisted:
            return self.missing
        return self.input.synced or self.missing

    @property
    def missing(self) -> bool:
        """Whether the resource is not served, which can also happen while the API server starts."""
        return self._reflector is not None and self._reflector.missing

    @property
    def failing(self) -> bool:
        """Whether the watch has failed and not recovered, so that the cache may be outdated."""
        return self._reflector is not None and self._reflector.failing

    @property
    def objects(self) -> Mapping[Key, Value]:
        """The values by (namespace, name). Raises StatusError (503) while the cache is not synced."""
        self.require()
        return {} if self.missing else self.input.objects

    @property
    def heard(self) -> Mapping[Key, Value]:
        """The values received so far by (namespace, name), even if the cache is not synced."""
        return self.input.objects

    def require(self) -> None:
        """Raise StatusError (503) if the cache is not synced."""
        if not self.listed:
            raise unavailable(
                f"antrea-controller has not read the cluster's {self.resource.plural} yet; try again"
            )

    def followed(self, reflector: Reflector) -> None:
        """Set the reflector that feeds this table."""
        self._reflector = reflector

    @contextmanager
    def subscribed(self, listener: Listener[Value]) -> Iterator[None]:
        """Call ``listener`` on every change during the ``with`` block."""
        self._listeners.append(listener)
        try:
            yield
        finally:
            self._listeners.remove(listener)

    def changed(self, key: Key, old: Value | None, new: Value | None) -> None:
        """Hook called when an object is added, updated or deleted (``new`` is None)."""

    def _notify(self, key: Key, old: Value | None, new: Value | None) -> None:
        self.changed(key, old, new)
        for listener in self._listeners:
            listener(key, old, new)
