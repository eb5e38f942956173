"""Safely parse YAML into JSON data, as kubectl and kube-apiserver do.

PyYAML's C composer is recursive: 200,000 opening brackets crash the process. So documents are built here from
parser events, which is also faster, with limits on depth and size (counting expanded aliases). Scalars follow
sigs.k8s.io/yaml: ``y`` and ``on`` are true, 0o17 and 017 are 15, 0080 is 80, and 22:30, dates and versions
stay strings. Tags never construct objects.
"""

from __future__ import annotations

import base64
import copy
import json
import math
import re
from collections.abc import Iterator
from typing import Any

import yaml

MAX_DEPTH = 200
MAX_NODES = 1_000_000
MAX_ALIASED = 10_000
"""The most values that a document's aliases may expand to. A few hundred bytes could expand without bound,
and short documents are parsed on the event loop."""

_Loader: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)

_CONSTANTS: dict[str, Any] = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), None),
    **dict.fromkeys(("true", "True", "TRUE", "y", "Y", "yes", "Yes", "YES", "on", "On", "ON"), True),
    **dict.fromkeys(("false", "False", "FALSE", "n", "N", "no", "No", "NO", "off", "Off", "OFF"), False),
}
_INTEGER = re.compile(r"([-+]?)(?:0[xX]([0-9a-fA-F]+)|0[oO]?([0-7]+)|0[bB]([01]+)|(0|[1-9][0-9]*))\Z")
_BASES = (16, 8, 2, 10)
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?\Z")
_ENDLESS = re.compile(r"[-+]?\.(inf|Inf|INF)\Z|\.(nan|NaN|NAN)\Z")
_TAG = "tag:yaml.org,2002:"
_PLAIN_TAGS = frozenset(f"{_TAG}{kind}" for kind in ("int", "float", "bool", "null", "timestamp"))
_COLLECTIONS = frozenset((f"{_TAG}map", f"{_TAG}seq", f"{_TAG}set", "!"))
_STARTS = (yaml.MappingStartEvent, yaml.SequenceStartEvent)
_ENDS = (yaml.MappingEndEvent, yaml.SequenceEndEvent)
_NO_BREAK = "\u00a0"
_SEPARATOR = re.compile(r"^(---(?=\s|\Z))", re.MULTILINE)
# In a JSON string: an escaped surrogate pair, or a character that YAML rejects or reads as a line break.
_JSON_ONLY = re.compile(
    r"\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|[\x7f-\x9f\u2028\u2029\ufffe\uffff]"
)
_JSON_TOKEN = re.compile(rf"{_JSON_ONLY.pattern}|\\.")


class YAMLError(ValueError):
    """The text is invalid YAML or has no JSON equivalent. The message gives the reason and line."""


class _Open:
    """A mapping or sequence that is still being parsed."""

    __slots__ = ("anchor", "key", "lines", "nodes", "value", "waiting")

    def __init__(self, value: dict[str, Any] | list[Any], anchor: str | None) -> None:
        self.value = value
        self.anchor = anchor
        self.key = ""
        self.waiting = False  # a mapping that has a key and needs its value
        self.nodes = 1
        self.lines: dict[str, int] = {}  # the line of each key, for reporting duplicates


def load(raw: bytes) -> Any:
    """Parse a single YAML document into JSON data. Raises YAMLError."""
    if raw.lstrip()[:1] == b"{":
        # Most "YAML" that programs send (kubectl apply --server-side) is JSON, which reads a hundred times
        # faster.
        import msgspec  # imported lazily, to keep antctl's startup fast

        try:
            return msgspec.json.decode(raw)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
            pass
    return single(raw)


def single(text: str | bytes, *, strict: bool = False, verbatim: bool = False) -> Any:
    """Parse a single document; return None for empty text. Raises YAMLError.

    ``strict`` requires unique string keys; otherwise the last duplicate wins. ``verbatim`` returns every
    scalar value as the text that spells it.
    """
    found = None
    for number, document in enumerate(documents(text, strict=strict, verbatim=verbatim)):
        if number:
            raise YAMLError("more than one document")
        found = document
    return found


def documents(
    text: str | bytes, *, strict: bool = False, separated: bool = False, verbatim: bool = False
) -> Iterator[Any]:
    """Every document of the text, as JSON data. ``separated`` rejects a repeated top-level key, which is what
    a missing ``---`` looks like. Raises YAMLError."""
    try:
        yield from _Builder(strict, separated, verbatim).run(
            from_json(text) if isinstance(text, str) else text
        )
    except yaml.YAMLError as error:
        raise YAMLError(_explained(error, text)) from error
    except (UnicodeError, OverflowError) as error:
        raise YAMLError(str(error)) from error


def from_json(text: str) -> str:
    """Respell the characters of JSON documents that YAML reads differently. Lines keep their numbers."""
    if not _JSON_ONLY.search(text):
        return text
    return "".join(
        _JSON_TOKEN.sub(_respelled, each) if _is_json(each) else each for each in _SEPARATOR.split(text)
    )


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except (ValueError, RecursionError):
        return False
    return True


def _respelled(token: re.Match[str]) -> str:
    if len(token[0]) == 2:  # another escape, such as that of a backslash
        return token[0]
    character = json.loads(f'"{token[0]}"')
    return f"\\U{ord(character):08x}"


def _explained(error: yaml.YAMLError, text: str | bytes) -> str:
    """Format a parser error with its line number, pointing out tabs, no-break spaces and Markdown."""
    mark = getattr(error, "problem_mark", None)
    if mark is None:
        return str(error).replace("\n", " ")
    lines = (text if isinstance(text, str) else text.decode(errors="replace")).split("\n")
    for number in (mark.line, mark.line - 1):  # it is sometimes noticed in the line below
        line = lines[number] if 0 <= number < len(lines) else ""
        if "\t" in line[: len(line) - len(line.lstrip())]:
            return f"line {number + 1} is indented with a tab: use spaces"
        if _NO_BREAK in line:
            return f"line {number + 1} has a no-break space: use ordinary ones"
        if line.lstrip().startswith("```"):
            return f"line {number + 1} is Markdown: take the lines with ``` out"
    if lines[0].startswith(("//", "/*")):
        return "line 1 is a JavaScript comment: remove it"
    return f"line {mark.line + 1}, column {mark.column + 1}: {getattr(error, 'problem', None) or error}"


class _Builder:
    def __init__(self, strict: bool, separated: bool, verbatim: bool) -> None:
        self._scalar = _spelling if verbatim else scalar
        self._separated = separated
        self._strict = strict
        self._begin()

    def _begin(self) -> None:
        self._stack: list[_Open] = []
        self._anchors: dict[str, tuple[Any, int]] = {}
        self._nodes = 0
        self._aliased = 0
        self._result: Any = None

    def run(self, text: str | bytes) -> Iterator[Any]:
        # Most scalars are repeated words. They are strings wherever they stand, and can share one object.
        words: dict[str, str] = {}
        for event in yaml.parse(text, Loader=_Loader):
            if isinstance(event, yaml.ScalarEvent):
                value: Any = words.get(event.value)
                if value is None or event.tag is not None or self._strict or len(self._stack) == 1:
                    value = self._key_text(event) if self._expects_key() else self._scalar(event)
                    if event.value[:1].isalpha() and event.value not in _CONSTANTS:
                        words[event.value] = event.value
                if event.anchor is not None:
                    self._anchors[event.anchor] = (value, 1)
                self._add(value, 1)
            elif isinstance(event, _STARTS):
                if len(self._stack) >= MAX_DEPTH:
                    raise YAMLError(f"nested more than {MAX_DEPTH} levels deep")
                if event.tag is not None and event.tag not in _COLLECTIONS:
                    raise YAMLError(
                        f"{_line(event)}: a tag has no JSON form: quote a value that starts with !"
                    )
                mapping = isinstance(event, yaml.MappingStartEvent)
                self._stack.append(_Open({} if mapping else [], event.anchor))
            elif isinstance(event, _ENDS):
                done = self._stack.pop()
                if done.anchor is not None:
                    self._anchors[done.anchor] = (done.value, done.nodes)
                self._add(done.value, done.nodes)
            elif isinstance(event, yaml.AliasEvent):
                if event.anchor not in self._anchors:
                    raise YAMLError(f"{_line(event)}: an alias has no anchor before it")
                value, nodes = self._anchors[event.anchor]
                self._aliased += nodes
                if self._aliased > MAX_ALIASED:
                    raise YAMLError("document contains excessive aliasing")
                self._add(copy.deepcopy(value), nodes)
            elif isinstance(event, yaml.DocumentStartEvent):
                self._begin()
            elif isinstance(event, yaml.DocumentEndEvent):
                yield self._result

    def _expects_key(self) -> bool:
        return bool(self._stack) and isinstance(self._stack[-1].value, dict) and not self._stack[-1].waiting

    def _key_text(self, event: yaml.ScalarEvent) -> str:
        """Convert a YAML mapping key to a string as Kubernetes does: 0x10 becomes "16" and yes "true"."""
        meaning = scalar(event)
        if event.implicit[0] and isinstance(meaning, str) and meaning[:1] == _NO_BREAK:
            raise YAMLError(f"{_line(event)} is indented with no-break spaces: use ordinary ones")
        top_level = self._separated and len(self._stack) == 1 and isinstance(meaning, str)
        if not self._strict and not top_level:
            return str(event.value) if meaning is None else _key(meaning)
        if not isinstance(meaning, str):
            raise YAMLError(f"{_line(event)} has the key {event.value}: keys must be text")
        seen, line = self._stack[-1].lines, _number(event)
        if meaning in seen:
            remedy = "put a line with --- between two objects" if top_level else "remove one"
            raise YAMLError(
                f"it has the key {meaning!r} twice, on lines {seen[meaning]} and {line}: {remedy}"
            )
        seen[meaning] = line
        return meaning

    def _add(self, value: Any, nodes: int) -> None:
        self._nodes += 1
        if self._nodes + self._aliased > MAX_NODES:
            raise YAMLError(f"more than {MAX_NODES} values: split it")
        if not self._stack:
            self._result = value
            return
        top = self._stack[-1]
        top.nodes += nodes
        if isinstance(top.value, list):
            top.value.append(value)
        elif not top.waiting:
            top.key = value if isinstance(value, str) else _key(value)
            top.waiting = True
        else:
            top.waiting = False
            if top.key != "<<" or not _merge(top.value, value if isinstance(value, list) else [value]):
                top.value[top.key] = value


def _merge(target: dict[str, Any], sources: list[Any]) -> bool:
    """Apply a merge key (``<<``). Returns False if a source is not a mapping."""
    if not all(isinstance(source, dict) for source in sources):
        return False
    for source in sources:
        target.update({key: value for key, value in source.items() if key not in target})
    return True


def _number(event: yaml.Event) -> int:
    return event.start_mark.line + 1 if event.start_mark else 0


def _line(event: yaml.Event) -> str:
    return f"line {_number(event)}"


def _key(value: Any) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if value is None:
        return "null"
    if isinstance(value, dict | list):
        raise YAMLError("the key of a mapping must be a plain value")
    return str(value)


def _spelling(event: yaml.ScalarEvent) -> Any:
    return event.value


def scalar(event: yaml.ScalarEvent) -> Any:
    """Return the JSON value of a scalar. Raises YAMLError."""
    text: str = event.value
    tag: str | None = event.tag
    if tag in (f"{_TAG}str", "!"):
        return text
    if tag == f"{_TAG}binary":
        try:
            return base64.b64decode("".join(text.split()), validate=True).decode(errors="replace")
        except ValueError as error:
            raise YAMLError(f"{_line(event)}: !!binary without base64: {error}") from error
    if tag is not None and tag not in _PLAIN_TAGS:
        raise YAMLError(f"{_line(event)}: a tag has no JSON form: quote a value that starts with !")
    if tag is None and not event.implicit[0]:
        return text  # quoted
    try:
        return meaning(text)
    except YAMLError as error:
        raise YAMLError(f"{_line(event)}: {error}") from error


def meaning(text: str) -> Any:
    """Return the value of an unquoted scalar. Raises YAMLError."""
    if text in _CONSTANTS:
        return _CONSTANTS[text]
    if text[0] not in "+-.0123456789":
        return text
    if _ENDLESS.match(text):
        raise YAMLError(f"{text} has no JSON form: put it in quotes if it is text")
    plain = text if text[0] == "." else text.replace("_", "")
    if len(plain) <= 70 and (match := _INTEGER.match(plain)):
        sign, *spellings = match.groups()
        for digits, base in zip(spellings, _BASES, strict=True):
            if digits is not None and -(2**63) <= (value := int(sign + digits, base)) < 2**64:
                return value
    if _FLOAT.match(plain):
        number = float(plain)
        if math.isfinite(number):
            # JSON has one number type, so 8e1 is valid for an integer field.
            return int(number) if number.is_integer() and abs(number) < 1e21 else number
    return text
