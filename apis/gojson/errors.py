"""The error that decoding raises."""

from __future__ import annotations


class GoJSONError(ValueError):
    """Invalid JSON, or JSON that does not match the type, with Go's error message."""
