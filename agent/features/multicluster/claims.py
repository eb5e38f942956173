"""Reject the addresses that a peer claims if they belong to this cluster or to an older peer.

A peer's ranges decide where packets go and which sources it may use, so an overlap would let one member
capture another's traffic or pose as it.
"""

from __future__ import annotations

import bisect
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Network, collapse_addresses

from msgspec.structs import replace

from agent.features.multicluster.model import Peer
from agent.net.model import IPAddress, IPNetwork

_RESERVED = tuple(map(IPv4Network, ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/4")))


class _Claims:
    def __init__(self) -> None:
        self._spans: list[tuple[int, int, str]] = []  # first address, last address, owner; disjoint

    def add(self, claimed: Iterable[IPAddress | IPNetwork], owner: str) -> None:
        for network in collapse_addresses(IPv4Network(each) for each in claimed if each.version == 4):
            bisect.insort(self._spans, (int(network[0]), int(network[-1]), owner))

    def conflict(self, claimed: IPv4Address | IPv4Network) -> str:
        network = IPv4Network(claimed)
        if any(map(network.overlaps, _RESERVED)):
            return f"{claimed} overlaps a reserved range"
        index = bisect.bisect(self._spans, (int(network[-1]) + 1,))
        if index and self._spans[index - 1][1] >= int(network[0]):
            return f"{claimed} overlaps addresses of {self._spans[index - 1][2]}"
        return ""


def resolve_claims(
    peers: Iterable[Peer], local: Iterable[IPAddress | IPNetwork]
) -> tuple[tuple[Peer, ...], set[str]]:
    """Return the peers without their conflicting ranges and gateways, and a message for each conflict."""
    claims = _Claims()
    claims.add(local, "this cluster")
    keys: dict[str, str] = {}
    accepted, problems = [], set()
    for peer in sorted(peers, key=lambda peer: (peer.created, peer.cluster_id)):
        owner = f"cluster {peer.cluster_id}"
        ranges, gateways = [], []
        for network in peer.ranges:
            if conflict := claims.conflict(network):
                problems.add(f"A range of {owner} is not routed: {conflict}")
            else:
                ranges.append(network)
        for gateway in peer.gateways:
            conflict = claims.conflict(gateway.gateway_ip) or claims.conflict(gateway.tunnel_ip)
            if gateway.public_key and keys.setdefault(gateway.public_key, owner) != owner:
                conflict = f"{gateway.gateway_ip} has the WireGuard key of {keys[gateway.public_key]}"
            if conflict:
                problems.add(f"A gateway of {owner} is not used: {conflict}")
            else:
                gateways.append(gateway)
        claims.add([*ranges, *(ip for each in gateways for ip in (each.gateway_ip, each.tunnel_ip))], owner)
        accepted.append(replace(peer, ranges=tuple(collapse_addresses(ranges)), gateways=tuple(gateways)))
    for index, peer in enumerate(accepted):  # last, so that a guard covers no range that is in use
        free = tuple(each for each in peer.guarded if not claims.conflict(each))
        accepted[index] = replace(peer, guarded=free)
    return tuple(accepted), problems
