"""List the keys of a configuration schema, for the tools that write configuration files."""

from __future__ import annotations

import typing
from dataclasses import dataclass
from typing import Any

import msgspec

from runtime import userfiles
from runtime.config import Section, is_defaulted, is_section, is_zero, unwrap
from runtime.errors import ConfigurationError

_TYPES = {bool: "true or false", int: "a whole number", float: "a number", list: "a list, such as [a, b]"}
_GO_BOOLEANS = dict.fromkeys("1tT", True) | dict.fromkeys("0fF", False)  # those that YAML lacks


def spellings(*names: str) -> msgspec.Meta:
    """Annotate a key with its named values, so that a command line can give them in any letter case."""
    return msgspec.Meta(extra={"spellings": names})


def when_unset(default: object) -> msgspec.Meta:
    """Annotate a key with its default, if its field must stay empty to show that the file omits it."""
    return msgspec.Meta(extra={"default": default})


@dataclass(frozen=True, slots=True)
class Key:
    kind: type
    default: Any
    inert: bool = False
    spellings: tuple[str, ...] = ()
    defaulted: bool = False

    def effective(self, value: Any) -> Any:
        """Return the value that a daemon uses if its file has ``value``, which is None for an absent key."""
        unset = value in (None, "") or (self.defaulted and is_zero(value, self.kind))
        return self.default if unset else value

    def parse(self, text: str, source: str) -> Any:
        """Convert a command-line value to the key's type, and null to None. Raises ConfigurationError."""
        if text == "null":
            return None
        if self.kind is str:
            text.encode()  # raises UnicodeEncodeError for bytes that are not text
            return next((name for name in self.spellings if name.lower() == text.lower()), text)
        if self.kind is bool and text in _GO_BOOLEANS:
            return _GO_BOOLEANS[text]
        try:
            return msgspec.convert(userfiles.document(text, source), self.kind)
        except userfiles.UserFileError as error:
            raise ConfigurationError(str(error)) from error
        except msgspec.ValidationError as error:
            expected = _TYPES.get(self.kind, "a mapping")
            raise ConfigurationError(f"{source}: the value must be {expected}") from error


def keys(shape: type[Section], prefix: str = "", inert: bool = False) -> dict[str, Key]:
    """Return the keys of a section and its subsections, by dotted path."""
    found: dict[str, Key] = {}
    defaults = shape()
    for field in msgspec.structs.fields(shape):
        annotation, marked = unwrap(field.type)
        kind, path = typing.get_origin(annotation) or annotation, prefix + field.encode_name
        if is_section(kind):
            found |= keys(kind, f"{path}.", inert or marked)
            continue
        extra = {"default": getattr(defaults, field.name), "spellings": ()}
        for meta in getattr(field.type, "__metadata__", ()):
            extra |= meta.extra or {}
        found[path] = Key(
            kind, extra["default"], inert or marked, extra["spellings"], is_defaulted(field.type)
        )
    return found
