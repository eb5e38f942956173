"""Track which cluster owns which IPv4 addresses."""

from __future__ import annotations

import bisect
from collections.abc import Iterable
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network, collapse_addresses

RESERVED = tuple(map(IPv4Network, ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/4")))
# Ranges that clusters use, and that the internet does not route.
PRIVATE = tuple(
    map(
        IPv4Network,
        ("10.0.0.0/8", "100.64.0.0/10", "172.16.0.0/12", "192.168.0.0/16", "198.18.0.0/15", "240.0.0.0/4"),
    )
)


def is_within(network: IPv4Network, ranges: Iterable[IPv4Network]) -> bool:
    return any(map(network.subnet_of, ranges))


@dataclass(slots=True)
class Claims:
    """Disjoint ranges with their owners. The caller checks a range with `overlap` before adding it."""

    _spans: list[tuple[int, IPv4Network, str]] = field(default_factory=list)  # sorted by first address

    def add(self, networks: Iterable[IPv4Network], owner: str) -> None:
        for network in collapse_addresses(networks):
            bisect.insort(self._spans, (int(network.network_address), network, owner))

    def release(self, owner: str) -> None:
        self._spans = [span for span in self._spans if span[2] != owner]

    def overlap(self, network: IPv4Network) -> tuple[IPv4Network, str] | None:
        """Return a claimed range that overlaps ``network``, with its owner."""
        return self._find(network.network_address, network.broadcast_address)

    def __contains__(self, address: IPv4Address) -> bool:
        return self._find(address, address) is not None

    def _find(self, first: IPv4Address, last: IPv4Address) -> tuple[IPv4Network, str] | None:
        index = bisect.bisect(self._spans, int(last), key=lambda span: span[0])
        if index and self._spans[index - 1][1].broadcast_address >= first:
            return self._spans[index - 1][1:]
        return None
