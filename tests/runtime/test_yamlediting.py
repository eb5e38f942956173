"""An edit changes one value, and no other text."""

import pytest

from runtime import yamltext
from runtime.yamlediting import with_value


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", "a:\n  b: 2\n"),
        ("---\n# note", "---\n# note\na:\n  b: 2\n"),
        ("# é🙂\na:\n    b:  1  # why\nc: 010\n", "# é🙂\na:\n    b:  2  # why\nc: 010\n"),
        ("\ufeffa: {b: 1}", "\ufeffa: {b: 2}"),
        ("a:\n   c: 1 # c\n\n# d\nd: 1", "a:\n   c: 1 # c\n   b: 2\n\n# d\nd: 1"),
        ("a:\r\n  c:\r\n", "a:\r\n  c:\r\n  b: 2\r\n"),
        ("a: # none\nc: 1", 'a: {"b": 2} # none\nc: 1'),
        ("a: {c: 1}", 'a: {"b": 2, c: 1}'),
        ("a:\r  c: 1\rd: 1\r", "a:\r  c: 1\r  b: 2\rd: 1\r"),
        ("{}", '{"a": {"b": 2}}'),
        ("a:\n  b:\n  - 1\n# c\nc: 1", "a:\n  b: 2\n# c\nc: 1"),
        ("a:\n  b: |\n    text\n  c: 1", "a:\n  b: 2\n  c: 1"),
    ],
)
def test_layout_and_comments_stay(before: str, after: str) -> None:
    assert with_value(before, ["a", "b"], 2) == after


@pytest.mark.parametrize("text", ["", "a: 1", "{}"])
@pytest.mark.parametrize(
    "value", ["y", "1e5", "a\x85\x7f", "x\nb: 1", "# '\"🙂", "", None, [{"b": ["None"]}]]
)
def test_value_keeps_its_type(text: str, value: object) -> None:
    assert yamltext.single(with_value(text, ["a"], value)) == {"a": value}


@pytest.mark.parametrize("text", ["a: &x {b: 1}\nc: *x", "c: &x {b: 1}\na: *x", "a: text", "[1]", "a: {"])
def test_edit_that_would_change_other_values_is_refused(text: str) -> None:
    with pytest.raises(yamltext.YAMLError):
        with_value(text, ["a", "b"], 2)
