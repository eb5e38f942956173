"""Helpers for the text of messages."""

from __future__ import annotations

from collections.abc import Sequence


def abbreviate(names: Sequence[str], limit: int = 5) -> str:
    """Join the first ``limit`` names, and count the others."""
    return ", ".join(names[:limit]) + (f" and {len(names) - limit} more" if len(names) > limit else "")
