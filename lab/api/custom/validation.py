"""Validate a value against the schema of any CustomResourceDefinition, with RE2 for its patterns."""

from __future__ import annotations

from typing import Any

from apis.validation import structural
from apis.validation.fielderrors import FieldErrors
from apis.validation.structural import Schema
from lab.api.custom import patterns


def validate(schema: Schema, value: Any, path: str, errors: FieldErrors) -> None:
    """Add the value's schema violations to ``errors``."""
    structural.validate(schema, value, path, errors, patterns.matches)
