"""Remember which addresses the recent batches have given to a Pod or taken from one."""

from __future__ import annotations

from collections import deque
from collections.abc import Set

from apis.controlplane.holds import MAX_REASSIGNED


class ReassignedAddresses:
    """Holds at most MAX_REASSIGNED addresses (16 bytes each). Versions are those of the stores."""

    def __init__(self) -> None:
        self._batches = deque[tuple[int, Set[bytes]]]()  # each with its last version
        self._count = 0
        self._forgotten = 0  # the version of the last batch that was evicted

    def add(self, version: int, addresses: Set[bytes]) -> None:
        if addresses:
            self._batches.append((version, addresses))
            self._count += len(addresses)
        while self._count > MAX_REASSIGNED:
            self._forgotten, evicted = self._batches.popleft()
            self._count -= len(evicted)

    def since(self, version: int) -> tuple[bytes, ...] | None:
        """Return the addresses of the batches that ended after this version, or None if they are too many."""
        if version < self._forgotten:
            return None
        found: set[bytes] = set()
        for last, addresses in reversed(self._batches):
            if last <= version:
                break
            found |= addresses
        return tuple(found)
