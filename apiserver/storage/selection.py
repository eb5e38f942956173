"""Select a store's objects by namespace, name, node, labels and fields."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from apis.labels import Selector
from apis.record import Record
from apiserver.resources import Object
from apiserver.storage.objects import object_of

FieldTest = tuple[Callable[[Object], str], str, bool]
"""A field selector term: a getter for the field, the value to compare with, and whether it is negated."""


@dataclass(frozen=True, slots=True)
class Selection:
    """A list or watch filter. ``namespace`` is None for all namespaces, "" for cluster-scoped objects."""

    namespace: str | None = None
    name: str = ""
    node: str = ""
    labels: Selector | None = None
    fields: tuple[FieldTest, ...] = field(default=())

    @property
    def everything(self) -> bool:
        return (
            self.namespace is None and not self.name and not self.node and not self.labels and not self.fields
        )

    def chooses(self, document: Object) -> bool:
        """Whether a JSON object matches the name, label and field selectors."""
        metadata = document["metadata"]
        if self.name and metadata.get("name") != self.name:
            return False
        if self.labels is not None and not self.labels.matches(metadata.get("labels") or {}):
            return False
        return all((get(document) == value) is not negated for get, value, negated in self.fields)

    def wants(self, record: Record) -> bool:
        if self.node:
            span = record.span
            if span is None or self.node not in span:
                return False
        if self.namespace is not None and record.namespace != self.namespace:
            return False
        if self.name and record.name != self.name:
            return False
        if self.labels is not None and not self.labels.matches(record.labels):
            return False
        if self.fields:
            document = object_of(record)
            return all((get(document) == value) is not negated for get, value, negated in self.fields)
        return True
