"""Track which local Pods are members of which groups."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from agent.config.limits import MAX_MULTICAST_MEMBERSHIPS
from agent.features.multicast import igmp
from agent.net.model import PodInterface
from runtime.quota import Quota, QuotaExceeded

MAX_POD_GROUPS = 1024
MAX_SOURCES = 64  # a membership with more is treated as one for any source


class Membership(NamedTuple):
    report_type: int
    sources: frozenset[int] | None  # None: any. Tracked only to recognize the leave of the last source.
    reported: float


class Members:
    """Memberships, indexed by interface name and by group. ``on_change`` gets each group that changes."""

    def __init__(self, per_namespace: int, on_change: Callable[[int], None]) -> None:
        self.by_interface: dict[str, dict[int, Membership]] = {}
        self.by_group: dict[int, set[str]] = {}
        self.quota = Quota(
            "multicast memberships",
            capacity=MAX_MULTICAST_MEMBERSHIPS,
            reserved=0,
            per_namespace=per_namespace,
            setting="namespaceLimits.multicastMemberships",
        )
        self._on_change = on_change

    def apply(self, pod: PodInterface, report_type: int, record: igmp.Record, now: float) -> None:
        """Apply a record of a Pod's report. Raises QuotaExceeded."""
        before = self.by_interface.get(pod.name, {}).get(record.group)
        sources = _updated_sources(before.sources if before else frozenset(), record)
        if sources == frozenset():
            self.leave(pod.name, record.group)
        else:
            self.join(pod, record.group, Membership(report_type, sources, now))

    def join(self, pod: PodInterface, group: int, membership: Membership) -> None:
        """Add or refresh a membership. Raises QuotaExceeded."""
        groups = self.by_interface.get(pod.name, {})
        if group in groups:
            groups[group] = membership
            return
        if len(groups) >= MAX_POD_GROUPS:
            raise QuotaExceeded(f"A Pod can join at most {MAX_POD_GROUPS} multicast groups: leave some.")
        self.quota.acquire((pod.name, group), pod.namespace)
        self.by_interface.setdefault(pod.name, {})[group] = membership
        self.by_group.setdefault(group, set()).add(pod.name)
        self._on_change(group)

    def leave(self, interface: str, group: int) -> None:
        if self.by_interface.get(interface, {}).pop(group, None) is None:
            return
        self.quota.release((interface, group))
        self.by_group[group].remove(interface)
        if not self.by_group[group]:
            del self.by_group[group]
        if not self.by_interface[interface]:
            del self.by_interface[interface]
        self._on_change(group)

    def expire(self, interface: str, reported_before: float) -> None:
        for group, membership in list(self.by_interface.get(interface, {}).items()):
            if membership.reported < reported_before:
                self.leave(interface, group)


def _updated_sources(sources: frozenset[int] | None, record: igmp.Record) -> frozenset[int] | None:
    if record.type in (igmp.IS_INCLUDE, igmp.TO_INCLUDE):
        sources = record.sources
    elif sources is None or record.type in (igmp.IS_EXCLUDE, igmp.TO_EXCLUDE):
        return None
    elif record.type == igmp.ALLOW_SOURCES:
        sources |= record.sources
    else:
        sources -= record.sources
    return sources if len(sources) <= MAX_SOURCES else None
