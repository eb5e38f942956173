"""Change one value in a YAML document, and keep the rest of its text, including comments and layout."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from textwrap import indent
from typing import Any

import yaml

from runtime import yamltext, yamlwriting
from runtime.yamltext import YAMLError

_UNSAFE = re.compile(r"[\x7f-\x9f\u2028\u2029\ufffe\uffff]")  # YAML rejects or folds these; JSON does not


def with_value(text: str, path: Sequence[str], value: object) -> str:
    """Return the text with the key at ``path`` set. Raises YAMLError if anything else would change."""
    expected = _updated(yamltext.single(text, strict=True), path, value)
    with suppress(yaml.YAMLError, YAMLError):
        edited = _edit(text, yaml.compose(text, yaml.SafeLoader), path, value)
        if yamltext.single(edited, strict=True) == expected:
            return edited
    raise YAMLError(f"{'.'.join(path)} cannot be changed on its own, for example because of a YAML anchor")


def _updated(data: Any, path: Sequence[str], value: object) -> Any:
    if not path:
        return value
    if not isinstance(data, dict | None):
        raise YAMLError(f"the parent of {path[0]} is not a mapping")
    data = data or {}
    return data | {path[0]: _updated(data.get(path[0]), path[1:], value)}


def _edit(text: str, mapping: Any, path: Sequence[str], value: object) -> str:
    if not isinstance(mapping, yaml.MappingNode):  # an empty document
        return _add_lines(text, len(text), 0, _updated(None, path, value))
    for key, node in mapping.value:
        if key.value != path[0]:
            continue
        if path[1:] and isinstance(node, yaml.MappingNode):
            return _edit(text, node, path[1:], value)
        start, end, new = node.start_mark.index, _end(text, node), _inline(_updated(None, path[1:], value))
        if start >= end or _is_block(node):
            start, new = key.end_mark.index, f": {new}"
        return text[:start] + new + text[end:]
    entry = _updated(None, path, value)
    if mapping.flow_style:
        start = text.index("{", mapping.start_mark.index) + 1
        return text[:start] + _inline(entry)[1:-1] + (", " if mapping.value else "") + text[start:]
    return _add_lines(text, _end(text, mapping), mapping.value[0][0].start_mark.column, entry)


def _add_lines(text: str, after: int, column: int, entry: object) -> str:
    """Insert an entry below the line that contains the position ``after``."""
    newline = next((each for each in ("\r\n", "\n", "\r") if each in text), "\n")
    position = text.find(newline[-1], after) + 1 or len(text)
    lines = indent(yamlwriting.dump(entry), " " * column)
    if position and text[position - 1] != newline[-1]:
        lines = "\n" + lines
    return text[:position] + lines.replace("\n", newline) + text[position:]


def _inline(value: object) -> str:
    return _UNSAFE.sub(lambda found: f"\\u{ord(found[0]):04x}", json.dumps(value, ensure_ascii=False))


def _is_block(node: yaml.Node) -> bool:
    return isinstance(node, yaml.CollectionNode) and not node.flow_style


def _end(text: str, node: Any) -> int:
    """Return where a node's last value ends. The parser's mark includes the comments after a block."""
    while _is_block(node):
        node = node.value[-1][1] if isinstance(node, yaml.MappingNode) else node.value[-1]
    return len(text[: node.end_mark.index].rstrip())
