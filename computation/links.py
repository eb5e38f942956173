"""Match selectors against Pods during a flush, where matching them immediately would take too long.

A *link* records that a selector matches a label set (the Pods of a Namespace with equal labels). A new
selector may match every label set, and relabeling a Namespace may move 100,000 Pods between groups. Inputs
only queue such work, and a flush does it first, yielding periodically.

A reader gets a group's published version by reverting its recorded changes, so there is no pause between
recording a Pod's change and updating its link.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

from computation.index import LabelIndex, SelectorIndex
from computation.namespaces import LabelSet, Namespace
from computation.scopes import Scope, Selection, enter, leave, link, unlink
from computation.steps import Work, chunks

if TYPE_CHECKING:
    from computation.flushing import Pending

# Below these numbers it is cheaper to look through everything than to keep an index.
NAMESPACES_INDEX_FROM: Final = 16  # in the cluster
CLUSTER_INDEX_FROM: Final = 32  # namespaces in one scope, for the index over all label sets


class Links:
    """The new selectors and relabeled Namespaces whose matches the next flush must compute."""

    def __init__(self, namespaces: Mapping[str, Namespace], scope_index: SelectorIndex[Scope]) -> None:
        self._namespaces = namespaces
        self._scope_index = scope_index
        # Built on first use, because many clusters have no selectors that need them.
        self.label_set_index: LabelIndex[LabelSet] | None = None
        self.namespace_index: LabelIndex[Namespace] | None = None
        self.scopes: dict[Scope, None] = {}  # new ones, which do not have their namespaces yet
        self.crowded: dict[Scope, None] = {}  # those with so many selections that they need an index
        self.moved: dict[Namespace, None] = {}  # relabeled Namespaces whose scopes are out of date
        self.unmatched: dict[Selection, None] = {}  # new ones, which do not have all label sets yet

    def __bool__(self) -> bool:
        return bool(self.scopes or self.crowded or self.moved or self.unmatched)

    def settle(self, pending: Pending) -> Iterator[None]:
        """Compute the matches of all queued selectors and Namespaces, yielding periodically.

        Namespace selectors come first, because they determine where Pod selectors search.
        """
        work = Work()
        for scope in self.scopes:
            yield from self._fill(scope, work)
        self.scopes.clear()
        for scope in self.crowded:
            yield from scope.build_index()
        self.crowded.clear()
        for namespace in self.moved:
            yield from self._move(namespace, pending, work)
        self.moved.clear()
        for selection in self.unmatched:
            yield from self._match(selection, work)
        self.unmatched.clear()

    def _fill(self, scope: Scope, work: Work) -> Iterator[None]:
        selector = scope.selector
        assert selector is not None
        namespaces: Iterable[Namespace] | None = None
        if not selector.is_everything and len(self._namespaces) >= NAMESPACES_INDEX_FROM:
            if self.namespace_index is None:
                self.namespace_index = yield from LabelIndex.build(self._namespaces.values())
            namespaces = self.namespace_index.candidates(selector)
        for part in chunks(self._namespaces.values() if namespaces is None else namespaces):
            for namespace in part:
                if scope.includes(namespace):
                    enter(scope, namespace)
            if work.done(len(part)):
                yield

    @staticmethod
    def match(selection: Selection, candidates: Iterable[LabelSet]) -> None:
        """Test a new Pod selector against the candidate label sets, and record each match on both sides."""
        selector = selection.pod_selector
        for label_set in candidates:
            if selector is None or selector.matches(label_set.labels):
                selection.label_sets[label_set] = None
                label_set.selections[selection] = None

    def _match(self, selection: Selection, work: Work) -> Iterator[None]:
        scope, selector = selection.scope, selection.pod_selector
        candidates: Iterable[LabelSet] | None = None
        if scope.namespace is not None:
            yield from scope.namespace.build_index()
            candidates = scope.namespace.candidates(selector)
        elif selector is not None and len(scope.namespaces) >= CLUSTER_INDEX_FROM:
            if self.label_set_index is None:
                everywhere = (
                    label_set for each in self._namespaces.values() for label_set in each.label_sets.values()
                )
                self.label_set_index = yield from LabelIndex.build(everywhere)
            found = self.label_set_index.candidates(selector)
            if found is not None:
                inside = scope.namespaces
                candidates = (label_set for label_set in found if label_set.namespace in inside)
        if candidates is None:
            candidates = (label_set for each in scope.namespaces for label_set in each.candidates(selector))
        everything = selector is None or selector.is_everything
        for part in chunks(candidates):
            for label_set in part:
                if everything or selection.matches(label_set):
                    link(selection, label_set)
            if work.done(len(part)):
                yield

    def _move(self, namespace: Namespace, pending: Pending, work: Work) -> Iterator[None]:
        """Re-evaluate namespace selectors for a relabeled Namespace, and move its Pods between groups."""
        left: set[Scope] = set()
        for scope in namespace.scopes:
            if not scope.includes(namespace):
                left.add(scope)
            if work.done():
                yield
        entered: list[Scope] = []
        for part in chunks(self._scope_index.candidates(namespace.labels or {})):
            entered.extend(
                scope for scope in part if scope not in namespace.scopes and scope.includes(namespace)
            )
            if work.done(len(part)):
                yield
        for label_set in namespace.label_sets.values():
            if left:
                for selection in [each for each in label_set.selections if each.scope in left]:
                    yield from change(pending, selection, label_set, work, linked=True)
            for scope in entered:
                for selection in scope.candidates(label_set.labels):
                    if selection.matches(label_set):
                        yield from change(pending, selection, label_set, work, linked=False)
                if work.done():
                    yield
        for scope in left:
            leave(scope, namespace)
        for scope in entered:
            enter(scope, namespace)


def change(
    pending: Pending, selection: Selection, label_set: LabelSet, work: Work, linked: bool
) -> Iterator[None]:
    """Add a label set's Pods to a selector's matches and groups, or remove them if ``linked`` is true."""
    yield from pending.touch_all(selection, label_set, work, leaving=linked)
    if linked:
        unlink(selection, label_set)
    else:
        link(selection, label_set)
