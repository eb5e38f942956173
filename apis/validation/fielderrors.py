"""Collect validation errors, in the order found.

Validators append to a `FieldErrors` instead of raising. apiserver.errors turns it into an Invalid Status.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from typing import Any

import msgspec


class FieldError(msgspec.Struct, frozen=True):
    """One failed validation: which field (``spec.ports[0].port``), which type of error, and why."""

    reason: str  # FieldValueInvalid, FieldValueRequired, FieldValueForbidden, FieldValueNotSupported …
    field: str
    message: str  # as it is listed in causes: "Invalid value: 0: must be between 1 and 65535, inclusive"

    def __str__(self) -> str:
        return f"{self.field}: {self.message}"


def shown(value: Any) -> str:
    """Format a value for a message: strings quoted, numbers and booleans bare, the rest as JSON."""
    if isinstance(value, float) and value.is_integer():
        return str(int(value))
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def invalid_value(field: str, value: Any, detail: str) -> FieldError:
    return FieldError("FieldValueInvalid", field, f"Invalid value: {shown(value)}: {detail}")


def required(field: str, detail: str = "") -> FieldError:
    return FieldError(
        "FieldValueRequired", field, f"Required value: {detail}" if detail else "Required value"
    )


def forbidden_value(field: str, detail: str = "") -> FieldError:
    return FieldError("FieldValueForbidden", field, f"Forbidden: {detail}" if detail else "Forbidden")


def not_supported(field: str, value: Any, supported: Sequence[str]) -> FieldError:
    choices = ", ".join(shown(choice) for choice in supported)
    message = f"Unsupported value: {shown(value)}: supported values: {choices}"
    return FieldError("FieldValueNotSupported", field, message)


def duplicate(field: str, value: Any) -> FieldError:
    return FieldError("FieldValueDuplicate", field, f"Duplicate value: {shown(value)}")


def too_long(field: str, limit: int) -> FieldError:
    return FieldError("FieldValueTooLong", field, f"Too long: may not be more than {limit} bytes")


class FieldErrors(list[FieldError]):
    """The validation errors found so far, in the order in which kube-apiserver reports them."""

    def required(self, path: str, detail: str = "") -> None:
        self.append(required(path, detail))

    def invalid(self, path: str, value: Any, detail: str) -> None:
        self.append(invalid_value(path, value, detail))

    def invalids(self, path: str, value: Any, details: Iterable[str]) -> None:
        for detail in details:
            self.invalid(path, value, detail)

    def type_invalid(self, path: str, value: Any, detail: str) -> None:
        message = f"Invalid value: {shown(value)}: {detail}"
        self.append(FieldError("FieldValueTypeInvalid", path, message))

    def not_supported(self, path: str, value: Any, supported: Iterable[str]) -> None:
        self.append(not_supported(path, value, [str(item) for item in supported]))

    def forbidden(self, path: str, detail: str) -> None:
        self.append(forbidden_value(path, detail))

    def duplicate(self, path: str, value: Any) -> None:
        self.append(duplicate(path, value))

    def not_found(self, path: str, value: Any) -> None:
        self.append(FieldError("FieldValueNotFound", path, f"Not found: {shown(value)}"))

    def too_long(self, path: str, limit: int) -> None:
        self.append(too_long(path, limit))

    def too_many(self, path: str, actual: int, limit: int) -> None:
        noun = "item" if limit == 1 else "items"
        message = f"Too many: {shown(actual)}: must have at most {limit} {noun}"
        self.append(FieldError("FieldValueTooMany", path, message))

    def immutable(self, path: str, new: Any, old: Any, detail: str = "field is immutable") -> None:
        if new != old:
            self.invalid(path, new, detail)
