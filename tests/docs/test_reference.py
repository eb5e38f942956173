"""The committed reference is what the generators write."""

import pytest
from markdown_it import MarkdownIt
from markdown_it.common.utils import escapeHtml

from manual.reference import generate, generated_files, markdown


def test_reference_is_up_to_date():
    expected, committed = generate(), {path: path.read_text() for path in generated_files()}
    stale = [str(path) for path in expected | committed if expected.get(path) != committed.get(path)]
    assert stale == [], "run `make generate`"


@pytest.mark.parametrize("plain", ["<name>/<port>", "*.a.com or *.b.com", "a|b", "[a](b)", "_a_ &lt; \\*"])
def test_description_stays_text_in_a_table(plain):
    table = markdown.table(["Description"], [[markdown.text(plain)]])
    assert f"<td>{escapeHtml(plain)}</td>" in MarkdownIt().enable("table").render(table)
