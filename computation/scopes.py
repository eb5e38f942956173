"""Selections and scopes, which record where a selector applies and what it matches.

A *selection* is a Pod selector inside a scope; all groups with equal selectors share it. A *scope* is one
Namespace, or the Namespaces that a namespaceSelector matches.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import TYPE_CHECKING, Final

from apis.labels import Selector
from computation.index import SelectorIndex
from computation.namespaces import LabelSet, Namespace

if TYPE_CHECKING:
    from computation.groups import AddressGroup, AppliedToGroup
    from computation.selections import Selections
    from computation.unions import Union

# Below this number in one scope it is cheaper to look through all selections than to keep an index.
SELECTIONS_INDEX_FROM: Final = 16


# Shared by all selections that are in no union, to save memory. It must stay empty.
_NO_UNIONS: Final[dict[Union, None]] = {}


class Selection:
    """Tracks the Pods that one Pod selector matches in a set of Namespaces (``scope``).

    A selector of None matches every Pod. The address group and applied-to group with these members are both
    called ``name``.
    """

    __slots__ = ("addresses", "applied_to", "label_sets", "name", "pod_selector", "scope", "unions")

    # For unions (computation.unions): the user-defined group's uid, and whether it must stay empty.
    uid = ""
    barred = False

    def __init__(self, scope: Scope, pod_selector: Selector | None, name: str) -> None:
        self.scope = scope
        self.pod_selector = pod_selector
        self.name = name
        self.label_sets: dict[LabelSet, None] = {}  # an ordered set
        self.addresses: AddressGroup | None = None
        self.applied_to: AppliedToGroup | None = None
        self.unions = _NO_UNIONS  # those that the selection is a part of

    def larger_than(self, number: int) -> bool:
        """Return whether the selector matches more than ``number`` Pods."""
        if len(self.label_sets) > number:
            return True
        for label_set in self.label_sets:
            number -= len(label_set.pods)
        return number < 0

    def matches(self, label_set: LabelSet) -> bool:
        return self.pod_selector is None or self.pod_selector.matches(label_set.labels)


def _pod_selector(selection: Selection) -> Selector | None:
    return selection.pod_selector


class Scope:
    """The Namespaces in which Pod selectors apply: one ``namespace``, or all that ``selector`` matches.

    For the second kind, ``key`` is the selector's text, or None if all Namespaces are meant without a
    selector. ``owner`` is the `Selections` object that holds the scope.
    """

    __slots__ = ("_index", "key", "namespace", "namespaces", "owner", "selections", "selector")

    def __init__(
        self,
        owner: Selections | None,
        namespace: Namespace | None,
        selector: Selector | None,
        key: str | None = None,
    ) -> None:
        self.owner = owner
        self.namespace = namespace
        self.selector = selector
        self.key = key
        self.namespaces: dict[Namespace, None] = {}
        self.selections: dict[str | None, Selection] = {}  # by the text of the pod selector
        self._index: SelectorIndex[Selection] | None = None

    def includes(self, namespace: Namespace) -> bool:
        """Return whether the Namespace, with its current labels, belongs to this set of Namespaces."""
        if self.selector is None:
            return namespace is self.namespace
        if self.selector.is_everything:
            return True
        return namespace.labels is not None and self.selector.matches(namespace.labels)

    def add(self, selection: Selection) -> None:
        selector = selection.pod_selector
        self.selections[None if selector is None else selector.text] = selection
        if self._index is not None:
            self._index.add(selection)

    def remove(self, selection: Selection) -> None:
        selector = selection.pod_selector
        del self.selections[None if selector is None else selector.text]
        if self._index is not None:
            self._index.remove(selection)

    def build_index(self) -> Iterator[None]:
        """Index the Pod selectors by the labels that they require, yielding periodically."""
        if self._index is None:
            self._index = yield from SelectorIndex.build(_pod_selector, self.selections.values())

    def candidates(self, labels: Mapping[str, str]) -> Collection[Selection]:
        """Return the Pod selectors that may match these labels. The caller must test each one."""
        if len(self.selections) < SELECTIONS_INDEX_FROM:
            return self.selections.values()
        if self._index is None:
            self._index = SelectorIndex(_pod_selector, self.selections.values())
        return self._index.candidates(labels)


def link(selection: Selection, label_set: LabelSet) -> None:
    selection.label_sets[label_set] = None
    label_set.selections[selection] = None
    for union in selection.unions:
        union.note(label_set)


def unlink(selection: Selection, label_set: LabelSet) -> None:
    del selection.label_sets[label_set]
    del label_set.selections[selection]
    for union in selection.unions:
        union.note(label_set)


def enter(scope: Scope, namespace: Namespace) -> None:
    scope.namespaces[namespace] = None
    namespace.scopes[scope] = None


def leave(scope: Scope, namespace: Namespace) -> None:
    del scope.namespaces[namespace]
    del namespace.scopes[scope]
