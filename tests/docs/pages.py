"""The pages of the manual, parsed: headings, links and code blocks."""

from __future__ import annotations

import functools
from dataclasses import dataclass

from markdown_it.token import Token

import manual.links
from manual import DOCS as DOCS
from manual import ROOT as ROOT
from manual.reference.markdown import anchor as anchor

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
    return manual.links.parse((DOCS / page).read_text())


def headings(page: str) -> list[str]:
    found = tokens(page)
    return [found[at + 1].content for at, token in enumerate(found) if token.type == "heading_open"]


def links(page: str) -> list[str]:
    return manual.links.links(tokens(page))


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
