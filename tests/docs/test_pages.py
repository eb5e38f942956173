"""Links lead somewhere, and code can be copied."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from manual import imagetags
from manual.links import target
from tests.docs.pages import DOCS, PAGES, ROOT, anchor, blocks, headings, links
from tests.support import release

DESIGN_PAGES = [link for link in links("architecture.md") if link.endswith("/README.md")]


@pytest.mark.parametrize("page", PAGES + DESIGN_PAGES)
def test_links_and_anchors_exist(page: str) -> None:
    for link in links(page):
        if "://" not in link:
            path, fragment = target(DOCS / page, link) or DOCS / page, link.partition("#")[2]
            assert path.exists(), link
            assert not fragment or fragment in map(anchor, headings(str(path))), link


@pytest.mark.parametrize("page", PAGES)
def test_code_is_fenced_and_names_its_language(page: str) -> None:
    assert [block.text for block in blocks(page) if not block.language] == []


def test_image_tags_in_examples_are_this_version() -> None:
    assert list(imagetags.outdated()) == [], "run `make generate`"


def test_the_tests_that_the_threat_model_cites_exist() -> None:
    cited = re.findall(r"\[`(test_\w+)`\]\((.*?)\)", (DOCS / "concepts/threat-model.md").read_text())
    assert cited
    assert [
        name for name, path in cited if f"def {name}(" not in (DOCS / "concepts" / path).read_text()
    ] == []


def is_forwarding(page: str) -> bool:
    return (DOCS / page).read_text().startswith("This page has moved")


def test_an_index_lists_every_page() -> None:
    indexes = [page for page in PAGES if page.endswith("README.md") and page != "../README.md"]
    listed = {str(target(Path(index), link)) for index in indexes for link in links(index)}
    assert {page for page in set(PAGES) - listed if not is_forwarding(page)} == {"README.md"}


def printed_links(root: Path) -> set[tuple[str, str]]:
    """Return the page and fragment of each link in messages and alerts, but not in comments or docstrings."""
    texts = [
        path.read_text() for name in ("alerts.yaml", "NOTES.txt") for path in root.glob(f"deploy/**/{name}")
    ]
    packages = [
        path.parent for path in root.glob("*/__init__.py") if path.parent.name not in release.NOT_INSTALLED
    ]
    for source in (path.read_text() for package in packages for path in package.rglob("*.py")):
        if "docs/" in source:
            nodes = list(ast.walk(ast.parse(source)))
            docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
            texts += [
                str(node.value) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings
            ]
    return set(re.findall(r"(?<!/)docs/([\w/-]+\.md)#?([\w-]*)", " ".join(texts)))


@pytest.mark.parametrize(
    "commit",
    [release.V0_1_0, release.V0_2_0, release.AFTER_0_2_0, None],
    ids=["0.1.0", "0.2.0", "after-0.2.0", "checkout"],
)
def test_links_in_messages_and_alerts_lead_to_a_page(commit) -> None:
    if commit and (reason := release.why_not(commit)):
        pytest.skip(reason)
    printed = printed_links(release.source(commit) if commit else ROOT)
    assert printed
    for page, fragment in printed:
        assert fragment in ("", *map(anchor, headings(page))), (page, fragment)
        assert commit or not is_forwarding(page), page


def test_the_contents_of_the_reference_are_complete() -> None:
    page = "reference/compatibility.md"
    assert [each for each in headings(page)[2:] if f"#{anchor(each)}" not in links(page)] == []
    for part in DOCS.glob("reference/compatibility-*.md"):
        assert {f"{part.name}#{anchor(each)}" for each in headings(str(part))[1:]} <= set(links(page))
