"""The pages of the manual, parsed: headings, links and code blocks."""

from __future__ import annotations

import functools
import re
from dataclasses import dataclass
from pathlib import Path

from markdown_it import MarkdownIt
from markdown_it.token import Token

ROOT = Path(__file__).parents[2]
DOCS = ROOT / "docs"
PAGES = [
    "../README.md",
    "../CONTRIBUTING.md",
    "../CHANGELOG.md",
    *sorted(str(path.relative_to(DOCS)) for path in DOCS.rglob("*.md")),
]


@dataclass(frozen=True)
class Block:
    heading: str  # the nearest one above
    language: str
    text: str


@functools.cache
def tokens(page: str) -> list[Token]:
    """``page`` is relative to docs/, here and below."""
    return MarkdownIt().enable("table").parse((DOCS / page).read_text())


def headings(page: str) -> list[str]:
    found = tokens(page)
    return [found[at + 1].content for at, token in enumerate(found) if token.type == "heading_open"]


def anchor(heading: str) -> str:
    """As GitHub makes it."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def links(page: str) -> list[str]:
    inline = [child for token in tokens(page) for child in token.children or ()]
    return [str(each.attrs[key]) for each in inline for key in ("href", "src") if key in each.attrs]


def blocks(page: str) -> list[Block]:
    found, heading, following = [], "", iter(headings(page))
    for token in tokens(page):
        if token.type == "heading_open":
            heading = next(following)
        elif token.type in ("fence", "code_block"):
            found.append(Block(heading, token.info, token.content))
    return found


def code(page: str, heading: str, language: str = "sh") -> list[str]:
    """The blocks of one language under a heading; there is at least one."""
    found = [each.text for each in blocks(page) if (each.heading, each.language) == (heading, language)]
    assert found, f"{page} has no {language} block under the heading {heading!r}"
    return found
