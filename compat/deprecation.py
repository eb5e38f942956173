"""Warn the code that uses an old name."""

from __future__ import annotations

import inspect
import warnings

# These packages look up a name on behalf of their caller, who should get the warning.
_INTERMEDIARIES = ("compat", "importlib", "abc", "pkgutil", "unittest")


def warn_renamed(old: str, new: str) -> None:
    """Issue a DeprecationWarning at the line that used ``old``."""
    level, frame = 1, inspect.currentframe()
    while frame and frame.f_globals.get("__name__", "").partition(".")[0] in _INTERMEDIARIES:
        # ``stacklevel`` does not count the frames of the import statement itself.
        level += "_bootstrap" not in frame.f_code.co_filename
        frame = frame.f_back
    warnings.warn(f"{old} is deprecated; use {new} instead", DeprecationWarning, stacklevel=level)
