"""The line of a field in YAML and JSON text."""

from __future__ import annotations

import pytest

from runtime import userfiles
from runtime.locations import Locator

# In each text, rules[1] of the last document is on the line with HERE.
TEXTS = {
    "block": "# comment\nrules:\n- a: 1\n\n  b: [2, 3]\n- HERE\n",
    "flow": "{rules: [a,\n  HERE]}",
    "empty documents": "---\n# comment\n---\nnull\n---\na: 1\n...\n---\n--- # a\nrules:\n- a\n- HERE\n---",
    "content after the separator": "a: 1\n--- {rules: [a,\n  HERE]}",
    "dashes in a value": "a: |\n  ---\n  b\nrules:\n- a\n- HERE",
    "directive": "%YAML 1.1\n---\nrules:\n- a\n- HERE",
    "indented": "  a: 1\n  rules:\n  - a\n  - HERE",
    "alias": "a: &HER [1, 2]\nrules: *HER # HERE",
    "missing item": "a: 1\nrules: # HERE\n- a",
    "JSON with tabs": '{\n\t"a": "\\ud83d\\ude00",\n\t"rules": [\n\t\t1,\n\t\t"HERE"\n\t]\n}',
    "concatenated JSON": '{"a": 1}\n\n{"rules":[1,\n"HERE"]}',
    "JSON with separators": '{"a": 1}\n---\n{"rules": [1,\n"HERE"]}',
}


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("text", TEXTS.values(), ids=list(TEXTS))
def test_a_field_or_its_nearest_ancestor_is_found(text: str, newline: str) -> None:
    line = text.partition("HERE")[0].count("\n") + 1
    text = text.replace("\n", newline)
    last = len(userfiles.documents(text, "file")) - 1
    assert str(Locator("file", text).locate(("rules", 1), last)) == f"file:{line}"


def test_a_document_starts_after_its_comments() -> None:
    assert Locator("file", "a: 1\n---\n# comment\n\nb: 2\n").locate(document=1).line == 5
