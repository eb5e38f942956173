"""The startup error, whose message is shown to the administrator."""

from __future__ import annotations


class ConfigurationError(Exception):
    """Configuration that cannot be used. ``main`` prints the text and exits with status 1."""
