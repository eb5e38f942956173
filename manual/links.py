"""Find the links in Markdown."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from urllib.parse import unquote, urlsplit

from markdown_it import MarkdownIt
from markdown_it.token import Token


def parse(text: str) -> list[Token]:
    return MarkdownIt().enable("table").parse(text)


def links(tokens: Iterable[Token]) -> list[str]:
    """Return the destinations of links and images, in order."""
    inline = [child for token in tokens for child in token.children or ()]
    return [str(each.attrs[key]) for each in inline for key in ("href", "src") if key in each.attrs]


def target(page: Path, link: str) -> Path | None:
    """Return the file that a link names, or None for a URL or a place on the same page."""
    url = urlsplit(link)
    if url.scheme or url.netloc or not url.path:
        return None
    return Path(os.path.normpath(page.parent / unquote(url.path)))
