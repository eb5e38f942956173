"""Find the line of a field in YAML or JSON text.

The parsers record no lines, because few are ever needed. This module parses one document again on demand.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cached_property, lru_cache
from typing import Any, Final, NamedTuple

FieldPath = Sequence[str | int]  # keys and list indexes, such as ("spec", "ingress", 2)

_SEPARATOR: Final = re.compile(r"^---(?=\s|\Z)", re.MULTILINE)
# A line with more than a comment, a directive, an end marker or a null.
_CONTENT: Final = re.compile(r"^(?!%|[ \t]*+(\.\.\.|~|null|Null|NULL)?[ \t]*+(#|$))", re.MULTILINE)
_VISIBLE: Final = re.compile(r"\S")


class Location(NamedTuple):
    """A file and a line in it, counted from 1."""

    file: str
    line: int

    def __str__(self) -> str:
        return f"{self.file}:{self.line}"


def field_path(text: str) -> FieldPath:
    """Parse a path such as ``spec.ingress[2].from``."""
    return [int(step) if step.isdecimal() else step for step in re.findall(r"[^.\[\]]+", text)]


class _Node(NamedTuple):
    line: int  # within the document, counted from 0
    children: dict[str | int, _Node]


class Locator:
    """Finds fields in a text that `runtime.userfiles` has parsed without an error."""

    def __init__(self, file: str, text: str) -> None:
        self.file = file
        self._text = text

    def locate(self, path: FieldPath = (), document: int = 0) -> Location:
        """Return the location of a field or, if it is absent, of its nearest ancestor.

        ``document`` is an index into the result of `userfiles.documents`, which omits empty documents.
        """
        if document >= len(self._documents):
            return Location(self.file, 1)
        first_line, text = self._documents[document]
        node = _outline(text) if path else _Node(0, {})
        for step in path:
            if step not in node.children:
                break
            node = node.children[step]
        return Location(self.file, first_line + node.line)

    @cached_property
    def _documents(self) -> list[tuple[int, str]]:
        """The first line and the text of each document."""
        text = self._text.replace("\r\n", "\n").replace("\r", "\n")
        try:
            spans = list(_json_spans(text))
        except (ValueError, RecursionError):
            text, spans = _SEPARATOR.sub("   ", text), _yaml_spans(text)
        found, line, counted = [], 1, 0
        for start, end in spans:
            if content := _CONTENT.search(text[start:end]):
                first = start + content.start()
                line, counted = line + text.count("\n", counted, first), first
                found.append((line, text[first:end]))
        return found


def _json_spans(text: str) -> Iterator[tuple[int, int]]:
    decoder, end = json.JSONDecoder(), 0
    while start := _VISIBLE.search(text, end):
        _, end = decoder.raw_decode(text, start.start())
        yield start.start(), end


def _yaml_spans(text: str) -> list[tuple[int, int]]:
    starts = [each.start() for each in _SEPARATOR.finditer(text)]
    return list(zip([0, *starts], [*starts, len(text)], strict=True))


@lru_cache(maxsize=16)
def _outline(text: str) -> _Node:
    """Return the lines of a document's keys and list items. An alias has no children."""
    import yaml  # imported lazily, to keep antctl's startup fast

    from runtime.yamltext import from_json

    events: Iterator[Any] = yaml.parse(from_json(text), Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader))

    def fill(node: _Node, start: yaml.Event) -> None:
        for event in events if isinstance(start, yaml.CollectionStartEvent) else ():
            if isinstance(event, yaml.CollectionEndEvent):
                return
            child = _Node(event.start_mark.line, {})
            if isinstance(start, yaml.MappingStartEvent):
                node.children[getattr(event, "value", "")] = child
                fill(child, next(events))
            else:
                node.children[len(node.children)] = child
                fill(child, event)

    root = _Node(0, {})
    with suppress(yaml.YAMLError, RecursionError):  # some JSON is not YAML: keep the lines found so far
        fill(root, next(each for each in events if isinstance(each, yaml.NodeEvent)))
    return root
