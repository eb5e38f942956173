"""Convert a rule's label identities to masked matches. None matches 0, the tunnel ID of local traffic."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import Final

from agent.net.model import IdentityBlock
from apis import ranges
from apis.multicluster.identities import UNKNOWN_ID

NONE: Final[frozenset[IdentityBlock]] = frozenset()
_ALL_BITS: Final = 0xFFFFFF


def selected(ids: Iterable[int]) -> frozenset[IdentityBlock]:
    return _blocks(ranges.merge(ids))


@lru_cache(maxsize=2)  # all policies have the same known identities, except during an update
def unknown(known: tuple[int, ...]) -> frozenset[IdentityBlock]:
    """Return all identities outside ``known``, which holds the first and last ID of ascending ranges."""
    firsts = [1, *[last + 1 for last in known[1::2]]]
    lasts = [*[first - 1 for first in known[:-1:2]], UNKNOWN_ID]
    return _blocks(zip(firsts, lasts, strict=True))


def _blocks(bounds: Iterable[tuple[int, int]]) -> frozenset[IdentityBlock]:
    return frozenset(
        IdentityBlock(*pair)
        for first, last in bounds
        for pair in ranges.masks(max(first, 1), min(last, UNKNOWN_ID), _ALL_BITS)
    )
