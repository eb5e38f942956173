"""The input of lint that a snapshot does not keep."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from apis.kubernetes.core import Service
from computation.reachability.rules import Net
from computation.reachability.services import Routing
from computation.reachability.snapshot import ObjectKey


class KnownService(NamedTuple):
    """A Service. ``port_names`` are in the order of its routes."""

    routing: Routing
    port_names: Sequence[str]
    is_headless: bool = False

    @property
    def key(self) -> ObjectKey:
        return Service, *self.routing.key

    def __str__(self) -> str:
        return f"Service {'/'.join(self.routing.key)}"


class Context(NamedTuple):
    """``manifests`` has the policies as they are written, with the nulls that the API server drops.

    ``unread`` has the Namespaces that may have more policies than are known; "" stands for all.
    """

    services: Sequence[KnownService] = ()
    service_ranges: Sequence[Net] = ()
    manifests: Mapping[ObjectKey, Mapping[str, Any]] = MappingProxyType({})
    unread: frozenset[str] = frozenset()
    pod_ranges: tuple[Net, ...] = ()


NO_CONTEXT: Final = Context()
