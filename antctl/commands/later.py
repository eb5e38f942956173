"""Deprecated: the list of upstream's commands that antctl lacks, which is empty."""

from __future__ import annotations

import warnings
from collections.abc import Sequence

warnings.warn(
    f"{__name__} is deprecated; use antctl.cli.registry.available", DeprecationWarning, stacklevel=2
)


def sentence(words: Sequence[str], letter: str) -> str:
    """Return the message for an unimplemented command, or "" for any other command."""
    return ""


def names(group: str, letter: str) -> list[str]:
    """Return a group's unimplemented commands."""
    return []
