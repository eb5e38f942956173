"""The lab's user-facing error, printed without a traceback."""

from __future__ import annotations


class LabError(Exception):
    """An error whose message states the problem, the cause and the remedy."""
