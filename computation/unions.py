"""Groups that users define and name: several selections as one.

A *union* is a selection whose label sets are those of its *parts*, whatever these select from. What enters or
leaves a part is noted at the union, and a flush brings the unions up to date before anything is told. From
there on a union is like any other selection: pods are told to its groups, and the groups read its label sets.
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
    """``key`` is the group's (namespace/name, or a name alone), and the name of what is made of it.

    A group of a namespace may be applied to pods of that namespace only. ``home`` is that namespace; as long
    as the union selects anybody elsewhere, it is ``barred``, and nobody is in it (Antrea v2.7).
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
    """All unions, and what brings them up to date. Those that have something noted are in ``noted``.

    A group is one union for each ``purpose``: its addresses, and what policies apply to.
    """

    def __init__(self, pending: Pending) -> None:
        self._pending = pending
        self.living: dict[tuple[str, str], Union] = {}
        self.noted: dict[Union, None] = {}

    def make(self, purpose: str, key: str, home: str) -> Union:
        """A new one, of no parts. A group has to be made of it."""
        union = self.living[(purpose, key)] = Union(purpose, key, home, self.noted)
        return union

    def end(self, union: Union) -> Generator[None, None, list[Selection]]:
        """Nothing is made of the union any more; its parts."""
        gone = yield from self.compose(union, {})
        for some in chunks(list(union.label_sets)):
            for label_set in some:
                unlink(union, label_set)
            yield
        self.noted.pop(union, None)
        del self.living[(union.purpose, union.name)]
        return gone

    def compose(self, union: Union, parts: dict[Selection, None]) -> Generator[None, None, list[Selection]]:
        """Make the union one of these parts, in steps; those that it has no more."""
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
        """Let everybody enter and leave whom the parts select and no longer select, in steps."""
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
        """Looks through the fewer: the parts, or the selections that the label set is in."""
        return not union.parts.keys().isdisjoint(label_set.selections.keys())
