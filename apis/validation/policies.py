"""Validate policies, groups and Tiers against the schemas of their CRDs, except for CEL rules."""

from __future__ import annotations

import copy
import json
import re
from functools import cache
from importlib import resources
from typing import Any

from apis.validation.fielderrors import FieldError, FieldErrors
from apis.validation.pruning import apply_defaults, drop_nulls, prune
from apis.validation.structural import Schema, validate


@cache
def _schemas() -> dict[str, Schema]:
    return dict(json.loads(resources.files("apis.validation").joinpath("policies.json").read_text()))


def schema_error(document: dict[str, Any]) -> FieldError | None:
    """Return the first error in an object's spec; None also if its kind has no schema here."""
    schema = _schemas().get(f"{document['apiVersion']}/{document['kind']}")
    if schema is None:
        return None
    spec, errors = copy.deepcopy(document.get("spec", {})), FieldErrors()
    for path in prune(schema, spec, "spec", root=False):
        errors.forbidden(path, "this field does not exist here")
    drop_nulls(schema, spec)
    apply_defaults(schema, spec)
    validate(schema, spec, "spec", errors, _matches)
    return min(errors, key=lambda error: not error.field.startswith("spec"), default=None)


def _matches(pattern: str, text: str) -> bool:
    # RE2 is installed only on Linux. These schemas' patterns are anchored, and safe for Python's engine.
    return re.fullmatch(pattern, text) is not None
