"""The pair of versions, and the kinds in which they differ by name only."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from apiserver.resources import Object
from apiserver.webhooks.conversionreview import unexpected_versions

OLD: Final = "crd.antrea.io/v1alpha2"
NEW: Final = "crd.antrea.io/v1beta1"

Change = Callable[[Object], None]


class Between(msgspec.Struct, frozen=True):
    """A converter of two functions that change an object of v1alpha2 into v1beta1, and back."""

    upgrade: Change
    downgrade: Change

    def __call__(self, item: Object, wanted: str) -> Object:
        source = item.get("apiVersion") or ""
        if (source, wanted) == (OLD, NEW):
            self.upgrade(item)
        elif (source, wanted) == (NEW, OLD):
            self.downgrade(item)
        else:
            raise unexpected_versions(source, wanted)
        return item


def _same(item: Object) -> None:
    """All that one version says, the other says in the same way."""


egress: Final = Between(_same, _same)
