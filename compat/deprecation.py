"""Warn the code that uses an old name."""

from __future__ import annotations

import functools
import inspect
import warnings
from collections.abc import Callable
from typing import ParamSpec, TypeVar

_P = ParamSpec("_P")
_T = TypeVar("_T")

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


def renamed_argument(old: str, new: str) -> Callable[[Callable[_P, _T]], Callable[_P, _T]]:
    """Make a function accept the keyword ``old`` for its argument ``new``, with a warning."""

    def decorate(function: Callable[_P, _T]) -> Callable[_P, _T]:
        @functools.wraps(function)
        def call(*args: _P.args, **kwargs: _P.kwargs) -> _T:
            if old in kwargs and new not in kwargs:
                warn_renamed(old, new)
                kwargs[new] = kwargs.pop(old)
            return function(*args, **kwargs)

        return call

    return decorate
