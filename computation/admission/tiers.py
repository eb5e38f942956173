"""Validate the priority of a Tier."""

from __future__ import annotations

from collections.abc import Container
from typing import Final

RESERVED: Final = frozenset({251, 252, 254, 255})


def priority_refusal(name: str, priority: int, taken: Container[int]) -> str | None:
    """Return an error if the priority is reserved, or is ``taken`` by another Tier."""
    if priority in RESERVED:
        return f"tier {name} priority {priority} is reserved"
    if priority in taken:
        return f"tier {name} priority {priority} overlaps with existing Tier"
    return None
