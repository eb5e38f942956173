"""Combine the matches of several selectors into the members of one Group or ClusterGroup.

The selectors are the *parts* of a *union*, and may select different kinds, such as Pods and Nodes. Changes to
a part are queued and applied early in a flush. Later stages treat a union like a single selector.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Final

from computation.links import change
from computation.scopes import Scope, Selection, unlink
from computation.steps import Work, chunks

if TYPE_CHECKING:
    from computation.flushing import Pending
    from computation.namespaces import LabelSet


class Union(Selection):
    """The members of one group. ``key`` is its namespace/name, or the name of a ClusterGroup.

    A namespaced group can be a target only within its Namespace, ``home``. While it selects a member
    elsewhere, it is ``barred`` and empty (Antrea v2.7).
    """

    __slots__ = ("_all_noted", "barred", "foreign", "home", "noted", "parts", "purpose", "uid")

    def __init__(self, purpose: str, key: str, home: str, all_noted: dict[Union, None]) -> None:
        super().__init__(_NOWHERE, None, key)
        self.purpose = purpose
        self.uid = ""
        self.home = home
        self._all_noted = all_noted
        self.parts: dict[Selection, None] = {}  # an ordered set
        self.noted: dict[LabelSet, None] = {}  # those that may have entered or left since the last flush
        self.foreign: dict[LabelSet, None] = {}
        self.barred = False

    def note(self, label_set: LabelSet) -> None:
        self.noted[label_set] = None
        self._all_noted[self] = None


_NOWHERE: Final = Scope(None, None, None)


class Unions:
    """Tracks the members of all Groups, ClusterGroups and Egresses in use.

    A group has one `Union` for each ``purpose``: as a peer, and in appliedTo. Those with queued changes are
    in ``noted``.
    """

    def __init__(self, pending: Pending) -> None:
        self._pending = pending
        self.living: dict[tuple[str, str], Union] = {}
        self.noted: dict[Union, None] = {}

    def make(self, purpose: str, key: str, home: str) -> Union:
        """Start tracking a group's members, with no selectors yet. The caller must use the result for a
        group.
        """
        union = self.living[(purpose, key)] = Union(purpose, key, home, self.noted)
        return union

    def end(self, union: Union) -> Generator[None, None, list[Selection]]:
        """Stop tracking an unused group's members, and return the selectors that it had."""
        gone = yield from self.compose(union, {})
        for some in chunks(list(union.label_sets)):
            for label_set in some:
                unlink(union, label_set)
            yield
        self.noted.pop(union, None)
        del self.living[(union.purpose, union.name)]
        return gone

    def compose(self, union: Union, parts: dict[Selection, None]) -> Generator[None, None, list[Selection]]:
        """Replace a group's selectors with ``parts``, yielding periodically, and return the removed ones."""
        gone = [part for part in union.parts if part not in parts]
        for part in gone:
            del part.unions[union]
        new = [part for part in parts if part not in union.parts]
        for part in new:
            if part.unions:
                part.unions[union] = None
            else:
                part.unions = {union: None}
        union.parts = parts
        for part in (*gone, *new):
            for some in chunks(part.label_sets):
                union.noted.update(dict.fromkeys(some))
                yield
        if union.noted:
            self.noted[union] = None
        return gone

    def settle(self) -> Iterator[None]:
        """Update the members of every group whose selectors' matches have changed, yielding periodically."""
        work = Work()
        while self.noted:
            union, _ = self.noted.popitem()
            noted, union.noted = union.noted, {}
            if union.home:
                yield from self._watch_borders(union, noted, work)
            for label_set in noted:
                inside = not union.barred and self._selects(union, label_set)
                if inside != (label_set in union.label_sets):
                    yield from change(self._pending, union, label_set, work, linked=not inside)
                if work.done():
                    yield

    def _watch_borders(self, union: Union, noted: dict[LabelSet, None], work: Work) -> Iterator[None]:
        for label_set in noted:
            if label_set.namespace.name != union.home and self._selects(union, label_set):
                union.foreign[label_set] = None
            else:
                union.foreign.pop(label_set, None)
            if work.done():
                yield
        if union.barred == bool(union.foreign):
            return
        union.barred = not union.barred
        for part in (union, *union.parts):
            for some in chunks(part.label_sets):
                noted.update(dict.fromkeys(some))
                yield
        if union.applied_to is not None:
            for policy in union.applied_to.policies:
                self._pending.moved(policy)

    @staticmethod
    def _selects(union: Union, label_set: LabelSet) -> bool:
        """Return whether any of the group's selectors matches the label set."""
        return not union.parts.keys().isdisjoint(label_set.selections.keys())
