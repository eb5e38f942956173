"""Inverted indexes from a selector to labeled objects, and from labels to selectors.

Both return candidates, which the caller must check with the selector. Both look up a positive requirement
(the label exists, or has one of some values), because negative ones exclude too few objects.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Mapping
from itertools import chain
from typing import Generic, Protocol, TypeVar

from apis.labels import EXISTS, Selector
from computation.steps import chunks


class Labelled(Protocol):
    @property
    def labels(self) -> Mapping[str, str] | None: ...


L = TypeVar("L", bound=Labelled)
T = TypeVar("T")


class LabelIndex(Generic[L]):
    """An index from label key and value to the objects that have that label."""

    __slots__ = ("_keys",)

    def __init__(self, things: Iterable[L] = ()) -> None:
        self._keys: dict[str, dict[str, dict[L, None]]] = {}
        for thing in things:
            self.add(thing)

    @classmethod
    def build(cls, things: Iterable[L]) -> Generator[None, None, LabelIndex[L]]:
        """Build the index for many objects, yielding periodically."""
        index = cls()
        for part in chunks(things):
            for thing in part:
                index.add(thing)
            yield
        return index

    def add(self, thing: L) -> None:
        for key, value in (thing.labels or {}).items():
            self._keys.setdefault(key, {}).setdefault(value, {})[thing] = None

    def remove(self, thing: L) -> None:
        """Remove an object. Its labels must be the same as when it was added."""
        for key, value in (thing.labels or {}).items():
            values = self._keys[key]
            del values[value][thing]
            if not values[value]:
                del values[value]
                if not values:
                    del self._keys[key]

    def candidates(self, selector: Selector) -> list[L] | None:
        """Return a superset of the selector's matches, or None if it has no positive requirement to
        look up.
        """
        if len(selector.requirements) == 1:  # the common case
            (only,) = selector.requirements
            if (wanted := only.positive_values) is not None and len(wanted) == 1:
                return list(self._keys.get(only.key, {}).get(wanted[0], ()))
        best: list[dict[L, None]] | None = None
        for requirement in selector.requirements:
            values = self._keys.get(requirement.key, {})
            wanted = requirement.positive_values
            if wanted is None:
                if requirement.operator != EXISTS:
                    continue
                found = list(values.values())
            elif len(wanted) == 1:
                found = [values.get(wanted[0], {})]
            else:
                found = [values[value] for value in set(wanted) if value in values]
            if best is None or sum(map(len, found)) < sum(map(len, best)):
                best = found
        return None if best is None else list(chain(*best))


class SelectorIndex(Generic[T]):
    """An index from labels to the objects whose selectors may match them.

    Each object is filed under one of its positive requirements, preferably one with values. A selector
    without such a requirement, or None, may match any labels.
    """

    __slots__ = ("_places", "_selector_of")

    def __init__(self, selector_of: Callable[[T], Selector | None], things: Iterable[T] = ()) -> None:
        self._selector_of = selector_of
        # Filed under (key, value), under a key alone, or under None.
        self._places: dict[tuple[str, str] | str | None, dict[T, None]] = {}
        for thing in things:
            self.add(thing)

    @classmethod
    def build(
        cls, selector_of: Callable[[T], Selector | None], things: Iterable[T]
    ) -> Generator[None, None, SelectorIndex[T]]:
        """Build the index for many objects, yielding periodically."""
        index = cls(selector_of)
        for part in chunks(things):
            for thing in part:
                index.add(thing)
            yield
        return index

    def _names(self, thing: T) -> list[tuple[str, str]] | list[str | None]:
        selector = self._selector_of(thing)
        key = None
        for requirement in () if selector is None else selector.requirements:
            values = requirement.positive_values
            if values is not None:
                return [(requirement.key, value) for value in set(values)]
            if requirement.operator == EXISTS and key is None:
                key = requirement.key
        return [key]

    def add(self, thing: T) -> None:
        for name in self._names(thing):
            self._places.setdefault(name, {})[thing] = None

    def remove(self, thing: T) -> None:
        for name in self._names(thing):
            place = self._places[name]
            del place[thing]
            if not place:
                del self._places[name]

    def candidates(self, labels: Mapping[str, str]) -> list[T]:
        """Return the objects whose selectors may match these labels, each once."""
        places = self._places
        found = list(places.get(None, ()))
        for pair in labels.items():
            found.extend(places.get(pair, ()))
            found.extend(places.get(pair[0], ()))
        return found
