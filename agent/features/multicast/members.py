"""Track which local Pods are members of which groups, and for which sources."""

from __future__ import annotations

from collections.abc import Callable, Collection
from ipaddress import IPv4Address
from typing import NamedTuple

from agent.config.limits import MAX_MULTICAST_MEMBERSHIPS
from agent.features.multicast import igmp
from agent.net.model import PodInterface
from runtime.quota import Quota, QuotaExceeded

MAX_POD_GROUPS = 1024
MAX_SOURCES = 64  # of one Pod in one group


class Membership(NamedTuple):
    report_type: int
    sources: frozenset[int] | None  # None: all but the excluded ones
    reported: float
    excluded: frozenset[int] = frozenset()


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
        """Apply a record of a Pod's report. Raises QuotaExceeded if some of it exceeds a limit."""
        group = record.group
        before = self.by_interface.get(pod.name, {}).get(group) or Membership(report_type, frozenset(), now)
        sources, excluded = _updated_filter(before, record)
        if sources == frozenset():
            self.leave(pod.name, group)
        elif sources is None or len(sources) <= MAX_SOURCES:
            self.join(pod, group, Membership(report_type, sources, now, _limited(excluded, before.excluded)))
        elif not igmp.is_source_specific(group):
            self.join(pod, group, Membership(report_type, None, now))
        else:
            self.join(pod, group, Membership(report_type, _limited(sources, before.sources or ()), now))
            raise QuotaExceeded(
                f"A Pod can join {IPv4Address(group)} for at most {MAX_SOURCES} sources: leave some."
            )

    def join(self, pod: PodInterface, group: int, membership: Membership) -> None:
        """Add or update a membership, which counts once for each of its sources. Raises QuotaExceeded."""
        groups = self.by_interface.get(pod.name, {})
        before = groups.get(group)
        if before is not None:  # it must not expire because more sources do not fit
            groups[group] = before._replace(report_type=membership.report_type, reported=membership.reported)
            if groups[group] == membership:
                return
        elif len(groups) >= MAX_POD_GROUPS:
            raise QuotaExceeded(f"A Pod can join at most {MAX_POD_GROUPS} multicast groups: leave some.")
        self.quota.acquire((pod.name, group), pod.namespace, len(membership.sources or ()) or 1)
        self.by_interface.setdefault(pod.name, {})[group] = membership
        self.by_group.setdefault(group, set()).add(pod.name)
        self._on_change(group)

    def of_group(self, group: int) -> list[Membership]:
        return [self.by_interface[name][group] for name in self.by_group.get(group, ())]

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


def _updated_filter(before: Membership, record: igmp.Record) -> tuple[frozenset[int] | None, frozenset[int]]:
    """Return a membership's sources and excluded sources after a record."""
    if record.type in (igmp.IS_INCLUDE, igmp.TO_INCLUDE):
        return record.sources, frozenset()
    if record.type in (igmp.IS_EXCLUDE, igmp.TO_EXCLUDE):
        return None, record.sources
    allows = record.type == igmp.ALLOW_SOURCES
    if before.sources is None:
        return None, before.excluded - record.sources if allows else before.excluded | record.sources
    return before.sources | record.sources if allows else before.sources - record.sources, frozenset()


def _limited(sources: frozenset[int], preferred: Collection[int]) -> frozenset[int]:
    return frozenset(sorted(sources, key=lambda source: (source not in preferred, source))[:MAX_SOURCES])
