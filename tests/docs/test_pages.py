"""Links lead somewhere, and code can be copied."""

from __future__ import annotations

import re

import pytest

from tests.docs.pages import DOCS, PAGES, anchor, blocks, headings, links

DESIGN_PAGES = [link for link in links("architecture.md") if link.endswith("/README.md")]


@pytest.mark.parametrize("page", PAGES + DESIGN_PAGES)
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


def test_the_tests_that_the_threat_model_cites_exist() -> None:
    cited = re.findall(r"\[`(test_\w+)`\]\((.*?)\)", (DOCS / "concepts/threat-model.md").read_text())
    assert cited
    assert [
        name for name, path in cited if f"def {name}(" not in (DOCS / "concepts" / path).read_text()
    ] == []


def test_the_front_page_leads_to_every_page() -> None:
    assert set(PAGES) - {link.partition("#")[0] for link in links("README.md")} == {"README.md"}


def test_the_contents_of_the_reference_are_complete() -> None:
    page = "reference/compatibility.md"
    assert [each for each in headings(page)[2:] if f"#{anchor(each)}" not in links(page)] == []
    for part in DOCS.glob("reference/compatibility-*.md"):
        assert {f"{part.name}#{anchor(each)}" for each in headings(str(part))[1:]} <= set(links(page))
