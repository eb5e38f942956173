"""Track which Pods each selector matches as policies, Pods and Namespaces change.

A selector is tested against a label set (Pods with equal labels) only when either is created or the Namespace
is relabeled. The match is then recorded on both sides. Long work is deferred to the next flush
(computation.links).
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Generator, Iterator, Mapping

from apis.labels import EVERYTHING, Selector
from apis.naming import group_name
from computation import steps
from computation.flushing import Pending
from computation.index import SelectorIndex
from computation.links import Links
from computation.namespaces import LabelSet, Namespace
from computation.scopes import Scope, Selection, leave, link, unlink
from computation.steps import chunks

Form = Callable[[str, Selector | None, Selector | None], str]


def _namespace_selector(scope: Scope) -> Selector | None:
    return scope.selector


class Selections:
    """The registry of all selectors in use for one kind of endpoint, with their current matches.

    ``form`` turns (namespace, selector, namespace selector) into the canonical text that determines a group's
    name.
    """

    def __init__(self, namespaces: Mapping[str, Namespace], form: Form) -> None:
        self._form = form
        self._scopes: dict[str | None, Scope] = {}  # of namespace selectors, by their keys
        self._scope_index: SelectorIndex[Scope] = SelectorIndex(_namespace_selector)
        self.links = Links(namespaces, self._scope_index)

    # --- selections ---

    def get(
        self, namespace: Namespace | None, pod_selector: Selector | None, namespace_selector: Selector | None
    ) -> Selection:
        """Return the shared object that tracks what these selectors match, creating it if needed.

        A namespace selector overrides ``namespace``; with neither, all Namespaces are selected.
        """
        if namespace_selector is not None or namespace is None:
            key = None if namespace_selector is None else namespace_selector.text
            scope = self._scopes.get(key) or self._add_scope(key, namespace_selector or EVERYTHING)
        else:
            scope = namespace.own or self._add_own_scope(namespace)
        text = None if pod_selector is None else pod_selector.text
        selection = scope.selections.get(text)
        if selection is None:
            home = scope.namespace
            form = self._form("" if home is None else home.name, pod_selector, namespace_selector)
            selection = Selection(scope, pod_selector, group_name(form))
            scope.add(selection)
            if len(scope.selections) == steps.STEP:
                self.links.crowded[scope] = None
            if home is not None and len(home.label_sets) <= steps.STEP:
                self.links.match(selection, home.candidates(pod_selector))
            else:
                self.links.unmatched[selection] = None
        return selection

    def _add_own_scope(self, namespace: Namespace) -> Scope:
        scope = namespace.own = Scope(self, namespace, None)
        scope.namespaces[namespace] = None
        namespace.scopes[scope] = None
        return scope

    def _add_scope(self, key: str | None, selector: Selector) -> Scope:
        scope = self._scopes[key] = Scope(self, None, selector, key)
        self._scope_index.add(scope)
        self.links.scopes[scope] = None
        return scope

    def release(self, selection: Selection) -> Generator[None, None, Namespace | None]:
        """Stop tracking a selector if no group uses it, yielding periodically.

        If it was the last selector confined to its Namespace, return that Namespace so that the caller can
        clean it up.
        """
        if selection.addresses is not None or selection.applied_to is not None or selection.unions:
            return None
        selection.scope.remove(selection)
        if len(selection.label_sets) > steps.STEP:
            for part in chunks(list(selection.label_sets)):
                for label_set in part:
                    unlink(selection, label_set)
                yield
        for label_set in selection.label_sets:
            del label_set.selections[selection]
        selection.label_sets.clear()
        scope = selection.scope
        if scope.selections:
            return None
        if len(scope.namespaces) > steps.STEP:
            for names in chunks(list(scope.namespaces)):
                for namespace in names:
                    leave(scope, namespace)
                yield
        for namespace in scope.namespaces:
            del namespace.scopes[scope]
        if scope.namespace is None:
            del self._scopes[scope.key]
            self._scope_index.remove(scope)
            return None
        scope.namespace.own = None
        return scope.namespace

    # --- label sets ---

    def add_label_set(self, label_set: LabelSet, most: int = sys.maxsize) -> None:
        """Register a new combination of Pod labels, and record which selectors match it.

        If that means testing more than ``most`` selectors, leave it unregistered.
        """
        self.register(label_set)
        for scope in label_set.namespace.scopes:
            candidates = scope.candidates(label_set.labels)
            if (most := most - 1 - len(candidates)) < 0:
                self.remove_label_set(label_set)
                return
            for selection in candidates:
                if selection.matches(label_set):
                    link(selection, label_set)

    def register(self, label_set: LabelSet) -> None:
        """Add a combination of Pod labels to the label indexes, without matching selectors against it."""
        label_set.namespace.add_label_set(label_set)
        if self.links.label_set_index is not None:
            self.links.label_set_index.add(label_set)

    def remove_label_set(self, label_set: LabelSet) -> None:
        """Remove a label set that has no Pods left."""
        for selection in list(label_set.selections):
            unlink(selection, label_set)
        label_set.namespace.remove_label_set(label_set)
        if self.links.label_set_index is not None:
            self.links.label_set_index.remove(label_set)

    # --- namespaces ---

    def add_namespace(self, namespace: Namespace) -> None:
        """Add a new Namespace, whose labels are still unknown, to the selectors that match all Namespaces."""
        for scope in self._scope_index.candidates({}):
            if scope.includes(namespace):
                scope.namespaces[namespace] = None
                namespace.scopes[scope] = None

    def remove_namespace(self, namespace: Namespace) -> None:
        """Remove an unused Namespace from the matches of all namespace selectors."""
        for scope in namespace.scopes:
            del scope.namespaces[namespace]
        self.links.moved.pop(namespace, None)

    def relabel(self, namespace: Namespace, labels: Mapping[str, str] | None) -> None:
        """Set the Namespace's labels (None if it was deleted). Its Pods change groups at the next flush."""
        index = self.links.namespace_index
        if index is not None:
            index.remove(namespace)
        namespace.labels = labels
        if index is not None:
            index.add(namespace)
        if self._scopes:
            self.links.moved[namespace] = None

    def settle(self, pending: Pending) -> Iterator[None]:
        """Run the deferred selector matching, and record each Pod that enters or leaves a group in
        ``pending``.
        """
        return self.links.settle(pending)
