"""Resolve conflicts between Service ports that claim the same IP and port.

ClusterIPs and NodePorts are unique, but external IPs are not. A ClusterIP wins, then the older Service, so
all Nodes agree regardless of event order. The next claimant takes over when the address is released.
"""

from __future__ import annotations

from collections.abc import Iterable
from heapq import nsmallest
from typing import NamedTuple

from agent.features.proxy.model import Frontend, FrontendType, PortKey
from agent.net.model import IPAddress
from runtime import log

logger = log.get(__name__)

NAMED = 3  # how many competing Services a log message lists


class Address(NamedTuple):
    """A frontend address. ``ip`` is None for a NodePort, which uses all Node IPs."""

    version: int
    protocol: str
    ip: IPAddress | None
    port: int

    def __str__(self) -> str:
        host = "this node" if self.ip is None else f"[{self.ip}]" if self.version == 6 else str(self.ip)
        return f"{host}:{self.port}/{self.protocol}"


Rank = tuple[bool, str, PortKey]  # the smallest goes first


class Claims:
    def __init__(self) -> None:
        self._by_address: dict[Address, dict[PortKey, Rank]] = {}
        self._of: dict[PortKey, frozenset[Address]] = {}
        self._left: dict[Address, list[PortKey]] = {}  # given up, but their flows are still there

    def put(self, key: PortKey, created: str, protocol: str, frontends: Iterable[Frontend]) -> set[PortKey]:
        """Set the frontend addresses that a Service port claims.

        Return the other Service ports that may gain or lose an address as a result, or that have just
        released one of these addresses.
        """
        wanted = {
            Address(key.version, protocol, each.ip, each.port): (
                each.entrance is not FrontendType.CLUSTER_IP, created, key,
            )
            for each in frontends
        }  # fmt: skip
        others: set[PortKey] = set()
        for address in self._of.get(key, frozenset()) - wanted.keys():
            claims = self._by_address[address]
            del claims[key]
            self._left.setdefault(address, []).append(key)
            others.update(claims)
            if not claims:
                del self._by_address[address]
        for address, rank in wanted.items():
            claims = self._by_address.setdefault(address, {})
            if claims.get(key) == rank:
                continue
            claims[key] = rank
            others.update(self._left.get(address, ()))
            if len(claims) > 1:
                others.update(claims)
                first, *rest = nsmallest(1 + NAMED, claims, key=claims.__getitem__)
                more = len(claims) - 1 - len(rest)
                logger.error(
                    "%s has %s; it is also claimed by %s%s, which will get it after that",
                    _name(first), address, ", ".join(map(_name, rest)), f" and {more} more" if more else "",
                )  # fmt: skip
        if wanted:
            self._of[key] = frozenset(wanted)
        else:
            self._of.pop(key, None)
        return others - {key}

    def settled(self) -> None:
        """Record that the flows now reflect which Service port owns each address."""
        self._left = {}

    def won(self, key: PortKey, protocol: str, frontends: Iterable[Frontend]) -> tuple[Frontend, ...]:
        """Return the frontends for which this Service port has the winning claim."""
        return tuple(
            each
            for each in frontends
            if self._first(Address(key.version, protocol, each.ip, each.port)) == key
        )

    def _first(self, address: Address) -> PortKey:
        claims = self._by_address[address]
        return next(iter(claims)) if len(claims) == 1 else min(claims, key=claims.__getitem__)


def _name(key: PortKey) -> str:
    port = f", port {key.port}" if key.port else ""
    return f"Service {key.namespace}/{key.service}{port}"
