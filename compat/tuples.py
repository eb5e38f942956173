"""Support for classes that were named tuples in a release."""

from __future__ import annotations

from typing import Any


def field_at(instance: Any, index: int | slice) -> Any:
    """Return fields by position. As a class's ``__getitem__``, it also lets callers unpack an instance."""
    return tuple(getattr(instance, name) for name in type(instance).__match_args__)[index]
