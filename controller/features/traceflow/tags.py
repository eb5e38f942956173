"""Allocate data plane tags to Traceflows. A Traceflow waits while none is available to its Namespace."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable
from typing import Final

from apis.antrea.traceflows import TAGS, Phase, Traceflow
from controller.config.limits import NamespaceLimits
from runtime.quota import CLUSTER, Quota, QuotaExceeded, Usage

RESERVED: Final = 4  # tags that LocalTraceflows cannot take
_PER_NAMESPACE: Final = NamespaceLimits().traceflow_tags


class Tags:
    """Allocates Traceflow tags. A released tag is reused last, because its packet may still be in flight."""

    def __init__(self, per_namespace: int = _PER_NAMESPACE) -> None:
        self._free = deque(TAGS)
        self._held: dict[str, int] = {}
        self._waiting: dict[str, str] = {}  # the Namespace by name, oldest first
        self._quota = Quota(
            "Traceflow tags",
            capacity=len(TAGS),
            reserved=RESERVED,
            per_namespace=per_namespace,
            setting="namespaceLimits.traceflowTags",
        )

    def of(self, name: str) -> int:
        """Return the Traceflow's tag, or 0."""
        return self._held.get(name, 0)

    def restore(self, name: str, tag: int, namespace: str = CLUSTER) -> None:
        """Record the tag from a running Traceflow's status, unless it is taken."""
        if tag in self._free:
            self._free.remove(tag)
            self._held[name] = tag
            self._quota.acquire(name, namespace, force=True)

    def take(self, name: str, namespace: str = CLUSTER) -> int:
        """Return the Traceflow's tag, allocating one if needed. Returns 0 while it has to wait."""
        if name not in self._held:
            self._waiting[name] = namespace
            if name not in self.next():
                return 0
            del self._waiting[name]
            self._held[name] = self._free.popleft()
        return self._held[name]

    def release(self, name: str) -> None:
        """Free the tag of a Traceflow that has ended or was deleted. Call ``next`` to reassign it."""
        self._waiting.pop(name, None)
        self._quota.release(name)
        tag = self._held.pop(name, 0)
        if tag:
            self._free.append(tag)

    def next(self) -> list[str]:
        """Reserve tags for waiting Traceflows in order, and return those that can now ``take`` one."""
        full = set()
        for name, namespace in self._waiting.items():
            if namespace not in full:
                try:
                    self._quota.acquire(name, namespace)
                except QuotaExceeded:
                    full.add(namespace)
        return [name for name in self._waiting if name in self._quota]

    def limit_message(self, namespace: str) -> str:
        """Return which limit keeps the Namespace from taking a tag, or an empty string."""
        try:
            self._quota.check(namespace)
        except QuotaExceeded as error:
            return str(error)
        return ""


def usage(traces: Iterable[Traceflow]) -> Usage:
    """Count the tags in use from the objects, so that every replica reports them."""
    used = Counter(trace.owner for trace in traces if trace.phase == Phase.RUNNING)
    return Usage(used.total(), len(TAGS), max((count for owner, count in used.items() if owner), default=0))
