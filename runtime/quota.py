"""Per-Namespace accounting of resources that teams share, and the metrics that show how full they are."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable
from typing import NamedTuple

import msgspec
from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from runtime.config import Section, check
from runtime.metrics import define

CLUSTER = ""  # in place of a Namespace, for cluster-scoped objects


class QuotaExceeded(ValueError):
    """A shared resource's quota is exhausted. The message names the limit, but never another Namespace."""


class Usage(NamedTuple):
    used: float
    capacity: float
    namespace_max: float  # the largest use by one Namespace


class Quota:
    """Divides ``capacity`` units of a resource.

    One Namespace may hold ``per_namespace`` units. All Namespaces together may hold all but ``reserved``.
    Cluster-scoped objects may take any free unit. Error messages use ``noun`` (plural) for the units and
    ``setting`` for the configuration key behind ``per_namespace``.
    """

    def __init__(self, noun: str, *, capacity: int, reserved: int, per_namespace: int, setting: str) -> None:
        self.capacity = capacity
        self.reserved = reserved
        self.per_namespace = per_namespace
        self._noun = noun
        self._setting = setting
        self._held: dict[Hashable, tuple[str, int]] = {}
        self._used = Counter[str]()
        self._total = 0

    def __contains__(self, key: Hashable) -> bool:
        return key in self._held

    def used_by(self, namespace: str) -> int:
        return self._used[namespace]

    def check(self, namespace: str, amount: int = 1) -> None:
        """Raise QuotaExceeded unless the Namespace may take ``amount`` more units."""
        if namespace != CLUSTER:
            if self._used[namespace] + amount > self.per_namespace:
                raise QuotaExceeded(
                    f"Namespace {namespace} has reached its limit of {self.per_namespace} {self._noun}: "
                    f"use fewer, or ask the administrator to raise {self._setting}."
                )
            if self._total - self._used[CLUSTER] + amount > self.capacity - self.reserved:
                raise QuotaExceeded(
                    f"All {self.capacity - self.reserved} {self._noun} that Namespaces share are in use: "
                    "use fewer, or ask the administrator to free some."
                )
        if self._total + amount > self.capacity:
            raise QuotaExceeded(f"All {self.capacity} {self._noun} are in use: free some.")

    def acquire(self, key: Hashable, namespace: str, amount: int = 1, *, force: bool = False) -> None:
        """Set the units that ``key`` holds. Raises QuotaExceeded, with nothing changed, if they cannot grow.

        ``force`` skips the limits, for units that were already in use before a restart.
        """
        owner, before = self._held.get(key, (namespace, 0))
        growth = amount - before if owner == namespace else amount
        if growth > 0 and not force:
            self.check(namespace, growth)
        self.release(key)
        self._held[key] = (namespace, amount)
        self._used[namespace] += amount
        self._total += amount

    def release(self, key: Hashable) -> None:
        """Free the units that ``key`` holds, if any."""
        if (held := self._held.pop(key, None)) is not None:
            namespace, amount = held
            self._total -= amount
            self._used[namespace] -= amount
            if not self._used[namespace]:
                del self._used[namespace]

    def usage(self) -> Usage:
        largest = max((used for namespace, used in self._used.items() if namespace != CLUSTER), default=0)
        return Usage(self._total, self.capacity, largest)


class SharedResources(Collector):
    """Exports ``antrea_COMPONENT_shared_resource_{used,capacity,namespace_max}{resource}``."""

    def __init__(self, component: str) -> None:
        self._metrics = {
            field: define("gauge", f"antrea_{component}_shared_resource_{field}", text, "resource")
            for field, text in (
                ("used", "Units in use of a resource that Namespaces share."),
                ("capacity", "Total units of a resource that Namespaces share."),
                ("namespace_max", "The largest use of a shared resource by one Namespace."),
            )
        }
        self._sources: dict[str, Callable[[], Usage]] = {}

    def track(self, resource: str, usage: Callable[[], Usage]) -> None:
        """Call ``usage`` at every scrape. Replaces an earlier source for the same resource."""
        self._sources[resource] = usage

    def collect(self) -> Iterable[Metric]:
        usages = {resource: usage() for resource, usage in self._sources.items()}
        if usages:
            for field, metric in self._metrics.items():
                yield metric.samples((resource, getattr(usage, field)) for resource, usage in usages.items())


def check_limits(limits: Section, source: str) -> None:
    """Raise ConfigurationError unless every key of a ``namespaceLimits`` section is positive."""
    for field in msgspec.structs.fields(limits):
        value = getattr(limits, field.name)
        check(value >= 1, f"namespaceLimits.{field.encode_name}", source, value, "write 1 or more")
