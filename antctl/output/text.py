"""JSON and YAML as upstream's antctl prints them."""

from __future__ import annotations

import json
import re
from typing import Any

# Characters that json.dumps keeps, although terminals obey them or YAML does not read them as text.
_UNSAFE = {code: f"\\u{code:04x}" for code in (*range(0x7F, 0xA0), 0x2028, 0x2029, 0xFFFE, 0xFFFF)}
_ESCAPES = _UNSAFE | {ord(each): f"\\u{ord(each):04x}" for each in "<>&"}
# The first character of a command in the log of a CI job, such as ::error:: or ##[error], but not of ::1.
_CI_COMMAND = re.compile(r"(?im)^ *:(?=:[a-f-]*[g-z])|#(?=#(?:vso)?\[)")


def to_json(value: Any) -> str:
    """Format JSON as Go does: two-space indent, original field order, ``< > &`` escaped, and 1.0 as 1."""
    return json.dumps(plain(value), indent=2, ensure_ascii=False).translate(_ESCAPES) + "\n"


def visible(text: str) -> str:
    """Escape control characters and CI commands, so that text cannot instruct a terminal or a CI system."""
    text = "".join(
        each if each.isprintable() or each == "\n" else each.encode("unicode_escape").decode()
        for each in text
    )
    return _CI_COMMAND.sub(lambda found: f"{found[0][:-1]}\\x{ord(found[0][-1]):02x}", text)


def inline(text: str) -> str:
    """Escape line breaks too, so that a name cannot start a line of its own."""
    return visible(text.replace("\n", "\\n"))


def plain(value: Any) -> Any:
    """The same value with floats that are whole numbers as integers, as Go prints them."""
    if isinstance(value, float) and value.is_integer() and abs(value) < 1e21:
        return int(value)
    if isinstance(value, dict):
        return {key: plain(item) for key, item in value.items()}
    if isinstance(value, list):
        return [plain(item) for item in value]
    return value


def to_yaml(value: Any) -> str:
    """Format YAML with keys in natural order (t2 before t10), and nested sequences indented by two spaces."""
    return "\n".join(_block(plain(value))) + "\n"


def to_ordered_yaml(value: dict[str, Any]) -> str:
    """Format YAML with unsorted keys and a four-space indent, as upstream does for non-resource output."""
    return "\n".join(_ordered(value, 0)) + "\n"


def _ordered(value: dict[str, Any], column: int) -> list[str]:
    """Return the YAML lines of a mapping. All but the first are indented to ``column``."""
    lines, following = [], (column // 4 + 1) * 4
    for key, item in value.items():
        if isinstance(item, dict) and item:
            first, *rest = _ordered(item, following)
            lines += [f"{key}:", " " * following + first, *rest]
        elif isinstance(item, list) and item:
            lines.append(f"{key}:")
            for entry in item:
                first, *rest = _ordered(entry, following + 2)
                lines += [f"{' ' * following}- {first}", *rest]
        else:
            lines.append(f"{key}: {_scalar(item)}")
    # Lines of nested blocks begin with blanks already.
    return [lines[0], *(line if line.startswith(" ") else " " * column + line for line in lines[1:])]


def _block(value: Any) -> list[str]:
    if isinstance(value, dict) and value:
        lines = []
        for key in sorted(value, key=natural):
            lines += _entry(f"{_scalar(key)}:", value[key])
        return lines
    if isinstance(value, list) and value:
        lines = []
        for item in value:
            first, *rest = _block(item)
            lines.append(f"- {first}")
            lines += [f"  {line}" if line else line for line in rest]
        return lines
    if _is_literal(value):
        first, *rest = _literal(value)
        return [first, *(f"  {line}" if line else line for line in rest)]
    return [_scalar(value)]


def _entry(head: str, value: Any) -> list[str]:
    if isinstance(value, (dict, list)) and value:
        return [head, *(f"  {line}" if line else line for line in _block(value))]
    if _is_literal(value):
        first, *rest = _literal(value)
        return [f"{head} {first}", *(f"  {line}" if line else line for line in rest)]
    return [f"{head} {_scalar(value)}"]


def _is_literal(value: Any) -> bool:
    """Return whether the value is a multi-line string that needs no escapes, which a block cannot have."""
    if not isinstance(value, str) or "\n" not in value:
        return False
    return set(_CONTROL.findall(value)) <= {"\n", "\t"} and not _CI_COMMAND.search(value.expandtabs())


def _literal(text: str) -> list[str]:
    """Return the header and lines of a YAML literal block for a multi-line string."""
    body = text.rstrip("\n")
    chomp = {0: "-", 1: ""}.get(len(text) - len(body), "+")
    extra = [""] * (len(text) - len(body) - 1) if chomp == "+" else []
    indent = "2" if body.startswith(" ") else ""
    return [f"|{indent}{chomp}", *body.split("\n"), *extra]


# What a YAML reader would take for something else than text: it is put in double quotes.
_RESOLVES = re.compile(
    r"""(?x) ~ | null | Null | NULL | true | True | TRUE | false | False | FALSE
    | y | Y | yes | Yes | YES | n | N | no | No | NO | on | On | ON | off | Off | OFF
    | [-+]?[0-9][0-9_]* | [-+]?0b[01_]+ | [-+]?0o?[0-7_]+ | [-+]?0x[0-9a-fA-F_]+ | = | <<
    | [-+]?(\.[0-9][0-9_]*|[0-9][0-9_]*(\.[0-9_]*)?)([eE][-+]?[0-9]+)?
    | [-+]?\.(inf|Inf|INF) | \.(nan|NaN|NAN)
    | [0-9]{4}-[0-9]{1,2}-[0-9]{1,2}([Tt\ ].*)?
    | [-+]?[0-9][0-9_]*(:[0-5]?[0-9])+(\.[0-9_]*)?"""
)
_NOT_PLAIN = re.compile(r"^[-?:,\[\]{}#&*!|>'\"%@` ]|: |:$| #|\s$|[\t\x00-\x1f\x7f]")
_CONTROL = re.compile(rf"[\x00-\x1f{''.join(map(chr, _UNSAFE))}]")


def _scalar(value: Any) -> str:
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, (dict, list)):
        return "{}" if isinstance(value, dict) else "[]"
    if not isinstance(value, str):
        return repr(value) if isinstance(value, float) else str(value)
    if value == "" or _RESOLVES.fullmatch(value) or _CONTROL.search(value):
        return json.dumps(value, ensure_ascii=False).translate(_UNSAFE)
    if _NOT_PLAIN.search(value) and not re.match(r"[-?:][^\s]", value):
        return "'" + value.replace("'", "''") + "'"
    return value


def natural(text: str) -> list[Any]:
    """A sort key that counts runs of digits as numbers and puts letters after everything else."""
    parts: list[Any] = []
    for piece in re.findall(r"\d+|\D", str(text)):
        if piece.isdigit():
            parts.append((1, int(piece), piece))
        else:
            parts.append((2 if piece.isalpha() else 0, 0, piece))
    return parts
