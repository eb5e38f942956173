"""Combine the Nodes' reports of multicast members into MulticastGroups."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable
from ipaddress import IPv4Address
from typing import Any, Final

import msgspec

from apis.controlplane.summaries import MULTICAST_PERIOD
from apiserver.errors import bad_request
from apiserver.resources import Object
from controller.core.replicas.replication import Key, ReportReplicator
from runtime.pace import in_order, paced

TOPIC: Final = "multicast"
LIFETIME: Final = 3 * MULTICAST_PERIOD  # of a report, whose Node may be gone or have disabled multicast


class _Pod(msgspec.Struct, frozen=True, order=True, gc=False):
    namespace: str = ""
    name: str = ""


class _Group(msgspec.Struct):
    group: str = ""
    pods: list[_Pod] | None = None


class _Report(msgspec.Struct):
    time: float
    groups: list[_Group]


class MulticastGroups:
    """Each Node's latest report. ``enabled`` is the Multicast feature gate."""

    def __init__(self, exchange: ReportReplicator, clock: Callable[[], float] = time.time) -> None:
        self.enabled = True
        self._exchange = exchange
        self._clock = clock
        self._reports: dict[str, tuple[int, _Report]] = {}  # in the order of arrival

    async def report(self, node: str, groups: object) -> None:
        """Replace a Node's groups with the field ``multicast`` of its summary. Raises BadRequest."""
        if not self.enabled or not (groups or node in self._reports):
            return
        try:
            parsed = msgspec.convert(groups or [], list[_Group])
            async for each in paced(parsed):
                if not IPv4Address(each.group).is_multicast:
                    raise ValueError(f"{each.group} is not a multicast address")
        except (msgspec.ValidationError, ValueError) as error:
            raise bad_request(f"multicast: {error}") from None
        self._store(node, self._exchange.stamp(), _Report(self._clock(), parsed))
        self._exchange.replicate(TOPIC, (node, ""))

    def _store(self, node: str, stamp: int, report: _Report) -> None:
        self._reports.pop(node, None)
        while self._reports and self._expired(self._reports[oldest := next(iter(self._reports))][1]):
            del self._reports[oldest]
        self._reports[node] = stamp, report

    def _expired(self, report: _Report) -> bool:
        return report.time < self._clock() - LIFETIME

    async def objects(self, name: str = "") -> list[Object]:
        """Return the group with this address, or all groups."""
        reports = [report for _, report in self._reports.values() if not self._expired(report)]
        members: defaultdict[str, set[_Pod]] = defaultdict(set)
        async for each in paced(group for report in reports for group in report.groups):
            if each.pods and name in ("", each.group):
                members[each.group].update(each.pods)
        return [
            {"metadata": {"name": group}, "group": group, "pods": msgspec.to_builtins(sorted(members[group]))}
            async for _, group in paced(await in_order(("", each) for each in members))
        ]

    # The replication.Topic interface.

    def keys(self) -> list[Key]:
        return [(node, "") for node in self._reports]

    def word(self, key: Key) -> tuple[int, Any] | None:
        return self._reports.get(key[0])

    def learn(self, key: Key, stamp: int, value: Any) -> bool | None:
        if not self.enabled or self._reports.get(key[0], (0, None))[0] >= stamp:
            return False
        self._store(key[0], stamp, msgspec.convert(value, _Report))
        return True
