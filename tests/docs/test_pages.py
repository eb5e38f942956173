"""Links lead somewhere, and code can be copied."""

from __future__ import annotations

import pytest

from tests.docs.pages import DOCS, PAGES, anchor, blocks, headings, links


@pytest.mark.parametrize("page", PAGES)
def test_links_and_anchors_exist(page: str) -> None:
    for link in links(page):
        if "://" not in link:
            path, _, fragment = link.partition("#")
            target = (DOCS / page).parent / path if path else DOCS / page
            assert target.exists(), link
            assert not fragment or fragment in map(anchor, headings(str(target))), link


@pytest.mark.parametrize("page", PAGES)
def test_code_is_fenced_and_names_its_language(page: str) -> None:
    assert [block.text for block in blocks(page) if not block.language] == []


def test_the_front_page_leads_to_every_page() -> None:
    assert set(PAGES) - {link.partition("#")[0] for link in links("README.md")} == {"README.md"}


def test_the_contents_of_the_reference_are_complete() -> None:
    page = "compatibility.md"
    assert [each for each in headings(page)[2:] if f"#{anchor(each)}" not in links(page)] == []
