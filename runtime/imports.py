"""Deprecated. To delay an import, move it into the function that needs it."""

import warnings

warnings.warn(
    "runtime.imports is deprecated: to delay an import, move it into the function that needs it",
    DeprecationWarning,
    stacklevel=2,
)


def postpone(name: str) -> None:
    """Do nothing. The module ``name`` is loaded as usual, by its first import."""
