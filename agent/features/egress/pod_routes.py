"""Compute the Egress IPs that each local Pod uses for each destination.

``apis.egress_routes`` ranks the Egresses. This module adds the choice among one Egress's addresses.
"""

from __future__ import annotations

import functools
import warnings
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from agent.features.egress.inputs import Egress
from agent.features.egress.model import Choice, PodEgress
from agent.net.model import IPAddress, IPNetwork, PodInterface
from apis.egress_routes import EVERYWHERE, Candidate, routing_table

Pod = tuple[str, str]  # namespace, name
Way = tuple[Pod, int]  # a Pod and an IP version
RoutingTable = Mapping[IPNetwork, str]

_routing_table = functools.lru_cache(512)(routing_table)


class UsableIP(NamedTuple):
    """An Egress IP to which this Node can send traffic."""

    key: str
    ip: IPAddress
    mark: int  # 0 if it is on another Node
    located: bool  # a live Node has it, or is about to take it
    ready: bool  # a live Node has it, and the cloud has not refused it
    nearby: bool  # that Node is in this Node's zone


class Router:
    """Routes Pods' traffic for one state of the Egresses.

    ``egresses`` has one entry per address, oldest first. ``usable`` is keyed by ``Egress.key``. ``number_of``
    returns the number by which connections remember an address, or 0 if numbers have run out.
    """

    def __init__(
        self, egresses: Iterable[Egress], usable: Mapping[str, UsableIP], number_of: Callable[[str], int]
    ) -> None:
        addresses: dict[str, list[Egress]] = defaultdict(list)
        for egress in egresses:
            addresses[egress.name].append(egress)
        self._names = list(addresses)
        self._candidates: dict[tuple[str, int], Candidate] = {}
        self._choices: dict[tuple[str, int], tuple[Choice, ...]] = {}
        for name, (egress, *_) in addresses.items():
            unallocated = not any(each.text for each in addresses[name])
            for version in EVERYWHERE:
                keys = [each.key for each in addresses[name] if (ip := each.ip) and ip.version == version]
                ips = [usable[key] for key in keys if key in usable]
                self._candidates[name, version] = Candidate(
                    name, egress.destinations, egress.strict, bool(keys) or unallocated, bool(ips)
                )
                if ips:
                    self._choices[name, version] = _choices(ips, number_of if egress.listed else lambda _: 0)

    def tables(
        self, groups: Mapping[str, Collection[Pod]], before: Mapping[Way, str] | None = None
    ) -> dict[Way, RoutingTable]:
        """Return the Pods' routing tables. ``before`` is deprecated and has no effect."""
        if before is not None:
            warnings.warn("The argument before is deprecated: omit it", DeprecationWarning, stacklevel=2)
        selecting: dict[Pod, list[str]] = defaultdict(list)
        for name in self._names:
            for pod in groups[name]:
                selecting[pod].append(name)
        table = functools.cache(self._table)
        return {
            (pod, version): table(tuple(names), version)
            for pod, names in sorted(selecting.items())
            for version in EVERYWHERE
        }

    def _table(self, names: tuple[str, ...], version: int) -> RoutingTable:
        return _routing_table(tuple(self._candidates[name, version] for name in names), version)

    def routes(self, pod: PodInterface, table: RoutingTable) -> Iterator[PodEgress]:
        for prefix, name in table.items():
            if choices := self._choices.get((name, prefix.version)):
                first = choices[0]
                destination = prefix if prefix.prefixlen or len(table) > 1 else None
                yield PodEgress(pod, first.ip, first.mark, name, destination, choices if first.number else ())
            else:
                yield PodEgress(pod, None, 0, name, prefix)


def _choices(ips: Sequence[UsableIP], number_of: Callable[[str], int]) -> tuple[Choice, ...]:
    """Return the addresses that connections may keep, and mark those for new connections as preferred."""
    ips = [each for each in ips if each.located] or ips
    ips = [each for each in ips if number_of(each.key)] or ips[:1]
    best = max((each.ready, each.nearby) for each in ips)
    return tuple(
        Choice(each.ip, each.mark, number_of(each.key), (each.ready, each.nearby) == best) for each in ips
    )
