"""Derive the schema and the value-to-configuration-key mapping from a chart's values.yaml."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import yaml

from deploy.helm.parts import Document
from runtime import config, configkeys

_TYPES = {bool: "boolean", int: "integer", str: "string", list: "array", dict: "object"}
_OPEN = ("resources", "nodeSelector", "updateStrategy")  # Kubernetes validates their keys
_DIGITS = ("tag", "configFileMode", "observationDomainID")  # strings that --set parses as numbers

Files = Mapping[str, tuple[type[config.Section], Mapping[str, str]]]


def _is_section(name: str, value: object) -> bool:
    return isinstance(value, dict) and bool(value) and name not in _OPEN


def leaves(values: Document, prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the dotted name and default of each leaf value."""
    for name, value in values.items():
        if _is_section(name, value):
            yield from leaves(value, f"{prefix}{name}.")
        else:
            yield prefix + name, value


def sections(values: Document, path: tuple[str, ...] = ()) -> Iterator[Document]:
    """Yield each section with the defaults of its direct children, outermost first."""
    for name, value in values.items():
        if _is_section(name, value):
            own = {key: each for key, each in value.items() if not _is_section(key, each)}
            yield {"path": [*path, name], "defaults": own}
            yield from sections(value, (*path, name))


def schema(value: Any, name: str = "") -> Document:
    """Build the JSON schema with which Helm rejects unknown names and wrong types."""
    if _is_section(name, value):
        properties = {key: schema(each, key) for key, each in value.items()}
        if not name:  # what a parent chart passes down
            properties |= {"global": {}, "enabled": {}}
        return {"type": "object", "additionalProperties": False, "properties": properties}
    if name in _DIGITS:
        return {"type": ["string", "integer"]}
    return {} if value is None else {"type": _TYPES[type(value)]}


def keys_of(shape: type[config.Section], prefix: str = "", inert: bool = False) -> dict[str, bool]:
    """The dotted keys of a configuration file, and whether each has an effect."""
    return {path: not key.inert for path, key in configkeys.keys(shape, prefix, inert).items()}


def settings(
    values: Document,
    files: Files,
    idle: tuple[str, ...],
) -> Iterator[Document]:
    """Yield the rows for templates/_settings.tpl. A row without keys has no effect.

    ``files`` maps a file name to its config class and its {value prefix: key prefix} renames. ``idle`` lists
    the prefixes of values that no file or template uses.
    """
    known = {file: keys_of(shape) for file, (shape, _) in files.items()}
    for name, default in leaves(values):
        keys = {}
        for file, (_, renamed) in files.items():
            old = next((each for each in renamed if name.startswith(each)), "")
            if (key := renamed.get(old, "") + name.removeprefix(old)) in known[file]:
                keys[file] = key
        if keys or name.startswith(idle):
            heeded = {file: key for file, key in keys.items() if known[file][key]}
            yield {"value": name, "default": default, "keys": heeded}


def with_defaults(text: str, defaults: Mapping[str, Any]) -> str:
    """Replace the given flow-style defaults in the text of values.yaml, preserving comments."""
    present = dict(leaves(yaml.safe_load(text)))
    for name, default in defaults.items():
        if present.get(name, default) != default:
            node: Any = yaml.compose(text)
            for part in name.split("."):
                node = next(value for key, value in node.value if key.value == part)
            written = yaml.safe_dump([default], default_flow_style=True, width=10_000).strip()[1:-1]
            text = text[: node.start_mark.index] + written + text[node.end_mark.index :]
    return text
