"""All selections and scopes of the cluster, as policies, pods and namespaces come and go.

Matching is done once for each pair of selection and label set, when either appears or when a namespace enters
or leaves a scope; from then on both sides know each other. What may take long is put off until the next
flush: see computation.links.
"""

from __future__ import annotations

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
    """Every scope and selection, and the links between selections and label sets.

    ``form`` gives the normal form of a selection: of (namespace, selector, namespace selector).
    """

    def __init__(self, namespaces: Mapping[str, Namespace], form: Form) -> None:
        self._form = form
        self._scopes: dict[str | None, Scope] = {}  # of namespace selectors, by their keys
        self._scope_index: SelectorIndex[Scope] = SelectorIndex(_namespace_selector)
        self.links = Links(namespaces, self._scope_index)

    # --- selections come and go ---

    def get(
        self, namespace: Namespace | None, pod_selector: Selector | None, namespace_selector: Selector | None
    ) -> Selection:
        """The selection of these selectors, made if need be. A namespace selector hides the namespace, and
        where there is neither every namespace is meant."""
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
        """Forget the selection if no group is made of it, in steps; the namespace that then has no other
        selection of its own."""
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

    # --- label sets come and go ---

    def add_label_set(self, label_set: LabelSet, most: int) -> None:
        """Link a new label set, which has no pods yet, to the selections that match it. Where more than
        ``most`` scopes and selections would have to be looked at, it is not added."""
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
        """Let selections find a new label set from now on."""
        label_set.namespace.add_label_set(label_set)
        if self.links.label_set_index is not None:
            self.links.label_set_index.add(label_set)

    def remove_label_set(self, label_set: LabelSet) -> None:
        """Forget a label set, which has no pods any more."""
        for selection in list(label_set.selections):
            unlink(selection, label_set)
        label_set.namespace.remove_label_set(label_set)
        if self.links.label_set_index is not None:
            self.links.label_set_index.remove(label_set)

    # --- namespaces come, go and change labels ---

    def add_namespace(self, namespace: Namespace) -> None:
        """Put a new namespace, without labels or pods yet, into the scopes that include every namespace."""
        for scope in self._scope_index.candidates({}):
            if scope.includes(namespace):
                scope.namespaces[namespace] = None
                namespace.scopes[scope] = None

    def remove_namespace(self, namespace: Namespace) -> None:
        """Forget a namespace without labels, pods and selections of its own."""
        for scope in namespace.scopes:
            del scope.namespaces[namespace]
        self.links.moved.pop(namespace, None)

    def relabel(self, namespace: Namespace, labels: Mapping[str, str] | None) -> None:
        """Give the namespace its labels (None: the object is gone). Its pods enter and leave later."""
        index = self.links.namespace_index
        if index is not None:
            index.remove(namespace)
        namespace.labels = labels
        if index is not None:
            index.add(namespace)
        if self._scopes:
            self.links.moved[namespace] = None

    def settle(self, pending: Pending) -> Iterator[None]:
        """Bring all links up to date, in steps; ``pending`` is told of each pod that enters or leaves."""
        return self.links.settle(pending)
