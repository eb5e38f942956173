"""Fitting output into a narrow terminal. What goes into a pipe or a file is never rearranged."""

from __future__ import annotations

import os
import sys


def columns() -> int:
    """Return the terminal's width, which is unlimited if stdout is not a terminal."""
    try:
        return os.get_terminal_size(sys.stdout.fileno()).columns or sys.maxsize
    except (OSError, ValueError):
        return sys.maxsize


def filled(pieces: list[str], width: int, indent: str, gap: str = " ") -> list[str]:
    """Wrap phrases into lines of ``width`` without splitting any. ``indent`` prefixes all but the
    first line.
    """
    lines = pieces[:1]
    for piece in pieces[1:]:
        if len(lines[-1]) + len(gap) + len(piece) <= width or not lines[-1].strip():
            lines[-1] += gap + piece
        else:
            lines.append(indent + piece)
    return lines


def wrapped(sentence: str, indent: int = 4) -> str:
    """Wrap a sentence between words, so that names stay whole."""
    return "\n".join(filled(sentence.split(" "), columns(), " " * indent))
