"""The state with which a watch begins: exact for one version, and read in steps.

Taking a snapshot copies references, which is quick for any number of objects; which of them the watch selects
is found out while it is sent. Records do not change, so a later look at them finds the same.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from apiserver.storage.objects import Stored
from apiserver.storage.selection import Selection


class Snapshot:
    """Objects store by store. ``selection`` None: all of them are wanted."""

    __slots__ = ("_parts", "_selection")

    def __init__(
        self, parts: Sequence[tuple[str, Sequence[Stored]]] = (), selection: Selection | None = None
    ) -> None:
        self._parts = parts
        self._selection = selection

    def steps(self) -> Iterator[tuple[str, Stored] | None]:
        """The wanted objects as (store, object), and None for each that is not wanted: one look each."""
        wants = None if self._selection is None else self._selection.wants
        for name, objects in self._parts:
            for stored in objects:
                yield (name, stored) if wants is None or wants(stored.record) else None

    def release(self) -> None:
        """It has been sent. A watch lasts for hours, and would keep every version that it began with."""
        self._parts = ()

    def __iter__(self) -> Iterator[tuple[str, Stored]]:
        return filter(None, self.steps())
