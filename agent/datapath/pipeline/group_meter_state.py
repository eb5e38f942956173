"""Track desired and installed groups and meters. Each has one owner, and only changed IDs are compared."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Generic, NamedTuple, Protocol, TypeVar


class HasNumber(Protocol):
    @property
    def number(self) -> int: ...


T = TypeVar("T", bound=HasNumber)


class Difference(NamedTuple, Generic[T]):
    """The groups or meters to add or modify, and the IDs of those to delete."""

    changed: list[T]
    ended: list[int]


class GroupMeterState(Generic[T]):
    """Tracks the desired and the installed OpenFlow groups or meters. ``kind`` names them in messages.

    The installed state is known once ``found`` has been called.
    """

    def __init__(self, kind: str) -> None:
        self._kind = kind
        self._wanted: dict[int, tuple[str, T]] = {}
        self._owned: dict[str, set[int]] = {}
        self._there: dict[int, T] = {}
        self._touched: set[int] = set()  # may differ from the switch
        self._superfluous: set[int] = set()  # no longer desired; deletion is deferred

    def want(self, owner: str, thing: T) -> None:
        """Declare a group or meter. Raises ValueError if its ID belongs to another owner."""
        number = thing.number
        before, _ = self._wanted.get(number, (owner, None))
        if before != owner:
            raise ValueError(f"{self._kind} {number} belongs to {before}, {owner} cannot have it too")
        there = self._there.get(number)
        if there is not None and there == thing:
            thing = there  # one object instead of two equal ones
        self._wanted[number] = (owner, thing)
        self._owned.setdefault(owner, set()).add(number)
        self._touched.add(number)

    def forget(self, number: int) -> None:
        """Remove an ID from the desired state, if present."""
        owner, _ = self._wanted.pop(number, ("", None))
        if owner:
            self._owned[owner].discard(number)
            if not self._owned[owner]:
                del self._owned[owner]
            self._touched.add(number)

    def drop(self, owner: str) -> None:
        """Remove all of the owner's entries from the desired state."""
        for number in list(self._owned.get(owner, ())):
            self.forget(number)

    def owner(self, number: int) -> str:
        """Return the owner of an ID, or an empty string."""
        return self._wanted.get(number, ("", None))[0]

    # --- the switch ---

    def found(self, there: Iterable[T]) -> None:
        """Replace the installed state with a dump from the switch."""
        self._there = {thing.number: thing for thing in there}
        self._touched = {*self._wanted, *self._there}
        self._superfluous.clear()

    def differs_from(self, dumped: Iterable[T]) -> bool:
        """Return whether a dump from the switch differs from the installed state."""
        return self._there != {thing.number: thing for thing in dumped}

    def is_there(self, number: int) -> bool:
        return number in self._there

    @property
    def there(self) -> set[int]:
        return set(self._there)

    def take(self, *, may_end: bool) -> Difference[T]:
        """Return the pending changes, with deletions only if ``may_end``. Then call ``sent`` or
        ``not_sent``.
        """
        changed, superfluous = [], self._superfluous
        for number in self._touched:
            _, wanted = self._wanted.get(number, ("", None))
            if wanted is None:
                superfluous.add(number)
            elif wanted is not (there := self._there.get(number)) and wanted != there:
                changed.append(wanted)
        self._touched = set()
        ended: list[int] = []
        if may_end and superfluous:
            ended = [number for number in superfluous if number in self._there and number not in self._wanted]
            superfluous.clear()
        return Difference(changed, ended)

    def sent(self, difference: Difference[T]) -> None:
        """Record that the switch applied the changes."""
        for thing in difference.changed:
            self._there[thing.number] = thing
        for number in difference.ended:
            self._there.pop(number, None)

    def not_sent(self, difference: Difference[T]) -> None:
        """Requeue the changes for the next ``take``."""
        self._touched.update(thing.number for thing in difference.changed)
        self._touched.update(difference.ended)
