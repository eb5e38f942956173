"""The computation's state for each Namespace: labels, Pods, policies and the selectors that match it.

The Pods of a Namespace with equal labels form one *label set*. Selectors are matched against label sets, of
which a cluster has far fewer than Pods.

Pods and policies may arrive before their Namespace object. Until then, only the empty namespaceSelector
matches the Namespace.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

import msgspec

from apis.controlplane.wire import namespace_field
from apis.labels import Selector
from computation.index import LabelIndex

if TYPE_CHECKING:
    from computation.pods import Endpoint
    from computation.policies import KubernetesPolicy
    from computation.scopes import Scope, Selection

# A Namespace with fewer label sets than this is scanned instead of indexed.
INDEX_FROM: Final = 8


class LabelSet(msgspec.Struct, eq=False):
    """The Pods of one Namespace that have the same labels, and the selectors that match them."""

    namespace: Namespace
    key: bytes
    labels: Mapping[str, str]  # with the service account as one more label
    pods: dict[str, Endpoint] = {}
    selections: dict[Selection, None] = {}  # an ordered set


class Namespace:
    """One namespace. ``labels`` is None while no Namespace object is known."""

    __slots__ = (
        "_index",
        "field",
        "label_sets",
        "labels",
        "logging",
        "name",
        "own",
        "pods",
        "policies",
        "scopes",
    )

    def __init__(self, name: str) -> None:
        self.name = name
        self.field = namespace_field(name)  # the encoded Namespace field of its Pod references
        self.labels: Mapping[str, str] | None = None
        self.logging = False
        self.pods: dict[str, Endpoint] = {}
        self.label_sets: dict[bytes, LabelSet] = {}
        self.policies: dict[str, KubernetesPolicy] = {}
        self.own: Scope | None = None  # the selections that name this namespace
        self.scopes: dict[Scope, None] = {}  # all scopes that it is in, ``own`` among them
        self._index: LabelIndex[LabelSet] | None = None

    @property
    def unused(self) -> bool:
        """Whether the Namespace object is absent and no Pod, policy or selector refers to it."""
        return self.labels is None and not self.pods and not self.policies and self.own is None

    def add_label_set(self, label_set: LabelSet) -> None:
        self.label_sets[label_set.key] = label_set
        if self._index is not None:
            self._index.add(label_set)

    def remove_label_set(self, label_set: LabelSet) -> None:
        del self.label_sets[label_set.key]
        if self._index is not None:
            self._index.remove(label_set)

    def build_index(self) -> Iterator[None]:
        """Index this Namespace's Pods by label if they are not indexed yet, yielding periodically."""
        if self._index is None:
            self._index = yield from LabelIndex.build(self.label_sets.values())

    def candidates(self, selector: Selector | None) -> Iterable[LabelSet]:
        """Return a superset of this Namespace's label sets that the selector matches."""
        if selector is None or len(self.label_sets) < INDEX_FROM:
            return self.label_sets.values()
        if self._index is None:
            self._index = LabelIndex(self.label_sets.values())
        found = self._index.candidates(selector)
        return self.label_sets.values() if found is None else found
