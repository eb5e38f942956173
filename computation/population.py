"""The endpoints of one kind, indexed by Namespace and labels.

Every addition, change and removal is recorded in the groups that select the endpoint.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping

from computation.flushing import Pending
from computation.namespaces import LabelSet, Namespace
from computation.pods import Endpoint
from computation.selections import Form, Selections


class Population:
    """Indexes all endpoints of one kind, such as Pods or Nodes, and the selectors that match them.

    ``form`` returns the canonical text of a selector. A change that affects more than ``most`` selectors is
    deferred to the next flush (computation.backlog).
    """

    def __init__(self, pending: Pending, form: Form, most: int = sys.maxsize) -> None:
        self.namespaces: dict[str, Namespace] = {}
        self.selections = Selections(self.namespaces, form)
        self.backlog: dict[tuple[str, str], Endpoint | None] = {}  # by namespace and name; None: gone
        self._pending = pending
        self._most = most

    # --- members ---

    def label_set(self, namespace: Namespace, key: bytes, labels: Mapping[str, str]) -> LabelSet:
        """Create the entry shared by endpoints with these labels. The caller must `put` one into it
        at once.
        """
        made = LabelSet(namespace, key, labels)
        self.selections.add_label_set(made, self._most)
        return made

    def put(self, name: str, after: Endpoint) -> None:
        """Add or replace an endpoint, and record the change in the groups that select it."""
        label_set = after.label_set
        namespace = label_set.namespace
        before = namespace.pods.get(name)
        if self.backlog and (namespace.name, name) in self.backlog:
            self._put_off(name, after)
            return
        if before is not None and before.label_set is label_set and before.same_as(after):
            return
        is_added = label_set.pods or label_set.key in namespace.label_sets  # see `Selections.add_label_set`
        if not is_added or len(label_set.selections) > self._most:
            self._put_off(name, after)
            return
        if before is not None:
            if len(before.label_set.selections) > self._most:
                self._put_off(name, after)
                return
            del before.label_set.pods[name]
        namespace.pods[name] = after
        label_set.pods[name] = after
        if before is None:
            if label_set.selections:
                self._pending.touch(label_set.selections, namespace, name, None, after)
            return
        if before.label_set is label_set:
            self._pending.touch(label_set.selections, namespace, name, before, after)
            return
        left = [each for each in before.label_set.selections if each not in label_set.selections]
        both = [each for each in before.label_set.selections if each in label_set.selections]
        entered = [each for each in label_set.selections if each not in before.label_set.selections]
        self._pending.touch(left, namespace, name, before, None)
        self._pending.touch(both, namespace, name, before, after)
        self._pending.touch(entered, namespace, name, None, after)
        if not before.label_set.pods:
            self.selections.remove_label_set(before.label_set)

    def _put_off(self, name: str, after: Endpoint) -> None:
        label_set = after.label_set
        self.backlog[label_set.namespace.name, name] = after
        if not label_set.pods and label_set.key in label_set.namespace.label_sets:  # made for this member
            self.selections.remove_label_set(label_set)

    def remove(self, namespace: str, name: str) -> None:
        place = self.namespaces.get(namespace)
        before = place.pods.get(name) if place is not None else None
        if (namespace, name) in self.backlog or (before and len(before.label_set.selections) > self._most):
            self.backlog[namespace, name] = None
            return
        if place is None or before is None:
            return
        label_set = before.label_set
        del place.pods[name]
        del label_set.pods[name]
        self._pending.touch(label_set.selections, place, name, before, None)
        if not label_set.pods:
            self.selections.remove_label_set(label_set)
            self.tidy(place)

    # --- namespaces ---

    def namespace(self, name: str) -> Namespace:
        """Return the Namespace, creating it if needed. Call `tidy` if it then stays unused."""
        namespace = self.namespaces.get(name)
        if namespace is None:
            namespace = self.namespaces[name] = Namespace(name)
            self.selections.add_namespace(namespace)
        return namespace

    def tidy(self, namespace: Namespace) -> None:
        """Remove a Namespace from the index if it is unused."""
        if namespace.unused and self.namespaces.get(namespace.name) is namespace:
            self.selections.remove_namespace(namespace)
            del self.namespaces[namespace.name]
