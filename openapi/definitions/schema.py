"""Builders for the OpenAPI v3 schemas of CustomResourceDefinitions (apiextensions.k8s.io/v1).

Each builder takes the description for ``kubectl explain``, then type-specific constraints; keyword arguments
are JSON Schema keywords. Each call returns a new dict, which the caller may modify.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

Schema = dict[str, Any]


class Required(dict[str, Any]):
    """Marks a field's schema so that its parent lists the field as required."""


def required(schema: Schema) -> Required:
    return Required(schema)


def string(description: str, **rules: Any) -> Schema:
    return {"description": description, "type": "string", **rules}


def boolean(description: str, **rules: Any) -> Schema:
    return {"description": description, "type": "boolean", **rules}


def integer(description: str, low: int | None = None, high: int | None = None, **rules: Any) -> Schema:
    """Build an integer schema with inclusive bounds."""
    bounds = {key: value for key, value in (("minimum", low), ("maximum", high)) if value is not None}
    return {"description": description, "type": "integer", **bounds, **rules}


def int32(description: str, low: int | None = None, high: int | None = None, **rules: Any) -> Schema:
    return integer(description, low, high, format="int32", **rules)


def int_or_string(description: str, **rules: Any) -> Schema:
    return {"description": description, "x-kubernetes-int-or-string": True, **rules}


def choice(description: str, *values: str | int, **rules: Any) -> Schema:
    """Build an enum schema. Validation errors list the values in this order."""
    kind = "string" if isinstance(values[0], str) else "integer"
    return {"description": description, "type": kind, "enum": list(values), **rules}


def record(description: str, fields: Mapping[str, Schema] | None = None, **rules: Any) -> Schema:
    """Build the schema of an object with fixed fields. The API server prunes unknown fields."""
    schema: Schema = {"description": description, "type": "object", **rules}
    needed = [name for name, field in (fields or {}).items() if isinstance(field, Required)]
    if needed:
        schema["required"] = needed
    if fields:
        schema["properties"] = {name: dict(field) for name, field in fields.items()}
    return schema


def mapping(description: str, values: Schema) -> Schema:
    """Build the schema of a map with arbitrary keys."""
    return {"description": description, "type": "object", "additionalProperties": values}


def items(description: str, each: Schema, **rules: Any) -> Schema:
    """Build a list schema. Server-side apply replaces the whole list unless x-kubernetes-list-type is set."""
    return {"description": description, "type": "array", **rules, "items": each}


def strings(description: str, **rules: Any) -> Schema:
    return items(description, {"type": "string", **rules})


def present(*names: str) -> Schema:
    return {"required": list(names)}


def one_of(*alternatives: str | Sequence[str] | Schema) -> Schema:
    """Return the ``oneOf`` keyword that requires exactly one alternative: ``**one_of("http", "tls")``.

    Each alternative is a field or a set of fields.
    """
    return {"oneOf": [_alternative(each) for each in alternatives]}


def any_of(*alternatives: str | Sequence[str] | Schema) -> Schema:
    return {"anyOf": [_alternative(each) for each in alternatives]}


def _alternative(each: str | Sequence[str] | Schema) -> Schema:
    if isinstance(each, dict):
        return each
    return present(each) if isinstance(each, str) else present(*each)


def cel(*rules: tuple[str, str]) -> Schema:
    """Return the x-kubernetes-validations keyword for CEL rules: ``**cel((rule, message))``."""
    return {"x-kubernetes-validations": [{"rule": rule, "message": message} for rule, message in rules]}
