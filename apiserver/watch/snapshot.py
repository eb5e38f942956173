"""The initial state of a watch, exact for one version.

Taking a snapshot only copies references. Records are immutable, so filtering can wait until they are sent.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from apiserver.storage.objects import Stored
from apiserver.storage.selection import Selection


class Snapshot:
    """Objects by store, filtered lazily by ``selection`` (None selects all)."""

    __slots__ = ("_parts", "_selection")

    def __init__(
        self, parts: Sequence[tuple[str, Sequence[Stored]]] = (), selection: Selection | None = None
    ) -> None:
        self._parts = parts
        self._selection = selection

    def steps(self) -> Iterator[tuple[str, Stored] | None]:
        """Yield (store, object) for each matching object, and None for the others so that the caller can
        pause.
        """
        wants = None if self._selection is None else self._selection.wants
        for name, objects in self._parts:
            for stored in objects:
                yield (name, stored) if wants is None or wants(stored.record) else None

    def omit(self, store: str) -> None:
        self._parts = [part for part in self._parts if part[0] != store]

    def release(self) -> None:
        """Drop the objects once sent; otherwise a watch would keep old versions alive for hours."""
        self._parts = ()

    def __iter__(self) -> Iterator[tuple[str, Stored]]:
        return filter(None, self.steps())
