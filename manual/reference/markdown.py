"""Format Markdown that GitHub and the site display alike."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

GENERATED = "<!-- `make generate` writes this page"


def page(title: str, source: str, *blocks: str) -> str:
    """Join the blocks that are not empty. ``source`` tells contributors what to edit instead of the page."""
    return "\n\n".join([f"# {title}", f"{GENERATED} from {source}. -->", *filter(None, blocks)]) + "\n"


def text(plain: str) -> str:
    """Put text on one line, and escape markup outside of `code spans`."""
    parts = re.split(r"(`[^`]+`)", " ".join(plain.split()))
    parts[::2] = [
        re.sub(r"[\\*\[\]]|\b_|_\b", r"\\\g<0>", part).replace("&", "&amp;").replace("<", "&lt;")
        for part in parts[::2]
    ]
    return "".join(parts)


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table of cells that are already Markdown."""
    lines = [header, ["---"] * len(header), *rows]
    return "\n".join("| " + " | ".join(map(_escape_bars, line)) + " |" for line in lines)


def _escape_bars(cell: str) -> str:
    """The site would display the backslash of an escaped bar in a code span, so such a span becomes text."""
    cell = re.sub(r"`([^`]+)`", lambda span: text(span[1]) if "|" in span[1] else span[0], cell)
    return cell.replace("|", r"\|")


def anchor(heading: str) -> str:
    """Return the fragment that links to a heading."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
