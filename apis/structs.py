"""Speed up attribute writes on msgspec structs."""

from __future__ import annotations

from typing import TypeVar

import msgspec

S = TypeVar("S", bound=type[msgspec.Struct])


def plain_stores(struct: S) -> S:
    """Make writes to the struct's fields three times as fast. Subclasses do not inherit this.

    It bypasses msgspec's ``__setattr__``, which notifies the garbage collector, so it needs ``gc=False``.
    """
    if struct.__struct_config__.gc or struct.__struct_config__.frozen:
        raise TypeError(f"{struct.__name__} needs msgspec's __setattr__: it is frozen, or lacks gc=False")
    for name in ("__setattr__", "__delattr__"):
        setattr(struct, name, getattr(object, name))
    return struct
