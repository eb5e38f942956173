"""For msgspec's structs whose fields are set all the time."""

from __future__ import annotations

from typing import TypeVar

import msgspec

S = TypeVar("S", bound=type[msgspec.Struct])


def plain_stores(struct: S) -> S:
    """Lets the interpreter write fields in place, in a third of the time. It is not inherited.

    msgspec's own ``__setattr__`` is there to tell the garbage collector, so this needs ``gc=False``.
    """
    if struct.__struct_config__.gc or struct.__struct_config__.frozen:
        raise TypeError(f"{struct.__name__} needs msgspec's __setattr__: it is frozen, or lacks gc=False")
    for name in ("__setattr__", "__delattr__"):
        setattr(struct, name, getattr(object, name))
    return struct
