"""Convert ipBlocks with ``except`` lists into plain CIDRs."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable

from agent.core.policies.objects import IPBlock, Networks
from agent.net.model import IPNetwork

_NONE: frozenset[IPNetwork] = frozenset()


def networks(blocks: Iterable[IPBlock]) -> Networks:
    found: dict[int, list[IPNetwork]] = {4: [], 6: []}
    for block in blocks:
        found[block.cidr.version] += subtract(block.cidr, block.excepts)
    return Networks(frozenset(found[4]) or _NONE, frozenset(found[6]) or _NONE)


def subtract(cidr: IPNetwork, excepts: tuple[IPNetwork, ...]) -> tuple[IPNetwork, ...]:
    """Return the fewest CIDRs that cover ``cidr`` minus the ``excepts`` of the same IP family."""
    if not excepts:
        return (cidr,)
    address = type(cidr.network_address)
    at, end = _span(cidr)
    holes = sorted(_span(hole) for hole in excepts if hole.version == cidr.version)
    left: list[IPNetwork] = []
    for first, behind in [*holes, (end, end)]:
        if at < min(first, end):
            left += ipaddress.summarize_address_range(address(at), address(min(first, end) - 1))
        at = max(at, behind)
    return tuple(left)


def _span(cidr: IPNetwork) -> tuple[int, int]:
    """Return the CIDR as a half-open range of integers."""
    first = int(cidr.network_address)
    return first, first + (1 << cidr.max_prefixlen - cidr.prefixlen)
