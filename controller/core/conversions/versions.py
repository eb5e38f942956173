"""The converter between v1alpha2 and v1beta1, and the kinds whose two schemas are equal."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from apiserver.resources import Object
from apiserver.webhooks.conversionreview import unexpected_versions

OLD: Final = "crd.antrea.io/v1alpha2"
NEW: Final = "crd.antrea.io/v1beta1"

Change = Callable[[Object], None]


class VersionConverter(msgspec.Struct, frozen=True):
    """Converts an object in place from v1alpha2 to v1beta1 (``upgrade``) or back (``downgrade``)."""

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
    """Do nothing: both versions have the same fields."""


egress: Final = VersionConverter(_same, _same)
