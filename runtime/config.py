"""Load YAML configuration files into typed structures (see ``Section``).

An unknown or duplicate key, a wrong type or malformed YAML raises ConfigurationError naming the key and file.
``Inert`` marks an upstream key that has no effect here: it is type-checked and reported by ``load``.
``Defaulted`` marks a key for which "", 0 or [] selects the default. For other keys, only null does.

The daemons load with ``strict=False``, so that they start with the file of a newer version: an unknown key is
then ignored with a warning. In a list entry it remains an error, because a rule or filter without one of its
keys would match more than intended.
"""

from __future__ import annotations

import difflib
import typing
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any, TypeVar

import msgspec

from runtime import userfiles
from runtime.durations import duration
from runtime.errors import ConfigurationError
from runtime.userfiles import UserFileError


class Section(msgspec.Struct, rename="camel", forbid_unknown_fields=True, kw_only=True):
    """A mapping in a configuration file; field names are snake_case here and camelCase there.

    The docstring below each field is its entry in docs/reference/configuration. Write it in Markdown, with
    links that start with ``docs/``.
    """


T = TypeVar("T", bound=Section)
_INERT = msgspec.Meta(extra={"inert": True})
_DEFAULTED = msgspec.Meta(extra={"defaulted": True})
_QUOTED_BOOLEANS = dict.fromkeys(("y", "yes", "on"), True) | dict.fromkeys(("n", "no", "off"), False)
Value = TypeVar("Value")

Inert = Annotated[Value, _INERT]
"""Marks a configuration key that is type-checked but has no effect: ``key: Inert[str] = ""``."""

Defaulted = Annotated[Value, _DEFAULTED]
"""Marks a key whose zero value selects the default: ``port: Defaulted[int] = 80``.

Upstream cannot tell a zero value from an absent key unless its Go field is a pointer."""


class Loaded(typing.Generic[T]):
    """A configuration and the keys in the file that have no effect, as dotted paths.

    ``warnings`` has one message for each unknown key that was ignored, and each gate without a value."""

    def __init__(self, value: T, inert: list[str], warnings: Sequence[str] = ()) -> None:
        self.value = value
        self.warnings = tuple(warnings)
        self.inert = inert

    def inert_sentence(self, path: str) -> str | None:
        """Return a warning that lists the keys without effect, or None if there are none."""
        if not self.inert:
            return None
        return f"{path} sets keys that are known but have no effect in antrea-py: {', '.join(self.inert)}."


def load(path: str | Path, shape: type[T], *, strict: bool = True) -> Loaded[T]:
    """Read a configuration file. Raises ConfigurationError."""
    try:
        text = userfiles.read(path)
    except UserFileError as error:
        raise ConfigurationError(f"The configuration file {error}.") from error
    return parse(text, shape, str(path), strict=strict)


def parse(text: str, shape: type[T], source: str, *, strict: bool = True) -> Loaded[T]:
    """Parse configuration text, like ``load``. ``source`` names it in error messages."""
    try:
        data = document(text, shape, source)
    except UserFileError as error:
        raise ConfigurationError(f"The configuration file {error}.") from error
    if data is None:
        data = {}
    if not isinstance(data, dict):
        raise ConfigurationError(
            f"The configuration file {source} holds a {_yaml_name(data)}: "
            "it must be a mapping of keys to values."
        )
    _refuse_config_map(data, source)
    inert: list[str] = []
    unknown: list[tuple[str, str]] = []
    _walk(data, shape, "", unknown, inert)
    warnings = [_unknown_key_message(source, key, nearest, ignored=not strict) for key, nearest in unknown]
    if strict and warnings:
        raise ConfigurationError(warnings[0])
    warnings += _empty_gate_warnings(text, source)
    try:
        value = msgspec.convert(data, shape)
    except msgspec.ValidationError as error:
        raise ConfigurationError(_sentence(error, source)) from error
    return Loaded(value, inert, warnings)


def _empty_gate_warnings(text: str, source: str) -> list[str]:
    """Return a warning for each feature gate that is null. For other keys, null selects the default."""
    gates = (userfiles.document(text, source) or {}).get("featureGates")
    return [
        f"featureGates.{name} in {source} has no value, which turns it off: write true or false, "
        "or remove the line for the default."
        for name, value in (gates.items() if isinstance(gates, dict) else ())
        if value is None
    ]


def document(text: str, shape: type[Section], source: str, *, strict: bool = True) -> Any:
    """Return a file's data, with each value read for the type of its key. Raises UserFileError.

    Nothing is validated, and unknown keys are kept. ``strict`` rejects duplicate keys.
    """
    data = userfiles.document(text, source, strict=strict)
    return _typed(data, userfiles.document(text, source, verbatim=True), shape)


def _typed(value: Any, spelling: Any, annotation: Any) -> Any:
    """Convert a value as Go's YAML library does for a field of this type.

    ``spelling`` is the same value with its scalars as text. A value that does not fit is returned unchanged.
    """
    kind = unwrap(annotation)[0]
    if isinstance(value, dict) and is_section(kind):
        types = {field.encode_name: field.type for field in msgspec.structs.fields(kind)}
        return {
            key: _typed(each, spelling[key], types[key]) if key in types else each
            for key, each in value.items()
            if each is not None or key not in types  # null is the same as an absent key
        }
    if isinstance(value, dict) and kind == dict[str, bool]:
        # In a map, null is an entry with the zero value: it turns a feature gate off.
        return {key: each is not None and _typed(each, each, bool) for key, each in value.items()}
    if isinstance(value, list) and typing.get_origin(kind) is list:
        pairs = zip(value, spelling, strict=True)
        return [_typed(each, text, *typing.get_args(kind)) for each, text in pairs if each is not None]
    if kind is str and isinstance(value, bool | int | float):
        return spelling
    if kind is bool and isinstance(value, str):
        return _QUOTED_BOOLEANS.get(value.lower(), value)
    return value


def is_section(kind: Any) -> bool:
    """Return whether the type is a ``Section``."""
    return isinstance(kind, type) and issubclass(kind, Section)


def _unknown_key_message(source: str, key: str, nearest: str, *, ignored: bool) -> str:
    effect = " and is ignored" if ignored else ""
    if nearest == key:
        return f"{source} has the key {key!r}, which is not known{effect}: nest its parts, without the dots."
    hint = f"; did you mean {nearest}?" if nearest else "."
    return (
        f"{source} has the key {key!r}, which is not known{effect}: remove it or correct its spelling{hint}"
    )


def _refuse_config_map(data: dict[str, Any], source: str) -> None:
    """Reject a whole ConfigMap (`kubectl get configmap -o yaml`) given in place of the file inside it."""
    inside = data.get("data") if isinstance(data.get("data"), dict) else data
    files = [str(key) for key in inside or () if str(key).endswith(".conf")]
    if data.get("kind") == "ConfigMap" or files:
        raise ConfigurationError(
            f"The configuration file {source} holds a ConfigMap: write only what stands below "
            f"{' or '.join(files) or 'its key'}, without the indent."
        )


def _walk(
    data: dict[str, Any], shape: type[Section], prefix: str, unknown: list[tuple[str, str]], inert: list[str]
) -> None:
    """Remove unknown keys, and zero values that select a default, from ``data``.

    Collects each unknown key with the nearest known one in ``unknown``, and keys without effect in ``inert``.
    A key that is written as a dotted path is its own nearest key.
    """
    fields = {field.encode_name: field for field in msgspec.structs.fields(shape)}
    for key in list(data):
        path = f"{prefix}{key}"
        field = fields.get(key)
        if field is None:
            dotted = key.partition(".")[0] in fields
            close = [key] if dotted else difflib.get_close_matches(key, fields, n=1)
            unknown.append((path, prefix + close[0] if close else ""))
            del data[key]
            continue
        kind, is_inert = unwrap(field.type)
        if is_defaulted(field.type) and is_zero(data[key], kind):
            del data[key]
        elif is_section(kind) and isinstance(data[key], dict):
            if is_inert:
                ignored: list[str] = []
                _walk(data[key], kind, path + ".", unknown, ignored)
                inert.append(path)
            else:
                _walk(data[key], kind, path + ".", unknown, inert)
        elif is_inert:
            inert.append(path)


def is_defaulted(annotation: Any) -> bool:
    """Return whether the annotation is marked ``Defaulted``."""
    return any(meta is _DEFAULTED for meta in getattr(annotation, "__metadata__", ()))


def is_zero(value: object, kind: Any) -> bool:
    """Return whether the value is "", 0 or [], whichever fits the type ``kind``."""
    return value is not False and bool(value == kind())


def unwrap(annotation: Any) -> tuple[Any, bool]:
    """Return the type inside Annotated and ``| None``, and whether the key is marked as having no effect."""
    inert = False
    while True:
        if typing.get_origin(annotation) is Annotated:
            annotation, *metas = typing.get_args(annotation)
            inert = inert or any(meta is _INERT for meta in metas)
            continue
        options = [option for option in typing.get_args(annotation) if option is not type(None)]
        if type(None) in typing.get_args(annotation) and len(options) == 1:
            annotation = options[0]
            continue
        return annotation, inert


_WORDS = {
    "`str`": "text",
    "`int`": "a whole number",
    "`float`": "a number",
    "`bool`": "true or false",
    "`object`": "a mapping",
    "`array`": "a list",
    "`null`": "nothing",
    "`int | null`": "a whole number",
    "`bool | null`": "true or false",
    "`str | null`": "text",
    "`array | null`": "a list",
    "`object | null`": "a mapping",
}


def _sentence(error: msgspec.ValidationError, source: str) -> str:
    problem, _, place = str(error).partition(" - at `")
    key = place.rstrip("`").removeprefix("$.") or "(top level)"
    problem = problem[:1].lower() + problem[1:]
    for word, plain in _WORDS.items():
        problem = problem.replace(word, plain)
    return f"The value of {key} in {source} cannot be used: {problem}."


def _yaml_name(data: Any) -> str:
    if isinstance(data, list):
        return "list"
    return "text" if isinstance(data, str) else "single value"


def check(condition: bool, key: str, source: str, value: object, remedy: str) -> None:
    """Unless ``condition`` holds, raise ConfigurationError naming the key, file, value and remedy."""
    if not condition:
        raise ConfigurationError(f"The value of {key} in {source} is {value!r}: {remedy}.")


def check_duration(text: str, key: str, source: str, shortest: str, longest: str) -> None:
    """Raise ConfigurationError unless ``text`` is empty, for the default, or a duration within the range."""
    try:
        valid = not text or duration(shortest) <= duration(text) <= duration(longest)
    except ValueError:
        valid = False
    check(valid, key, source, text, f"write a duration from {shortest} to {longest}")
