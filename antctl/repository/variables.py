"""Replace ``${NAME}`` in objects, with the syntax of Flux's post-build substitution."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple

from antctl.repository.files import CIPHERTEXT
from antctl.repository.outputs import mapping
from antctl.repository.unknowns import fingerprint
from runtime import userfiles
from runtime.manifestfiles import Document
from runtime.userfiles import UserFileError

_OPT_OUT: Final = "kustomize.toolkit.fluxcd.io/substitute"
_EXPRESSION: Final = re.compile(r"\$\$(?=\{)|\$\{([_a-zA-Z]\w*+)(?!@)((?:[^{}]|\{[^{}]*\})*)\}")
_TEXT_FIELDS: Final = frozenset(
    {"labels", "matchLabels", "annotations", "data", "stringData", "substitute", "name", "namespace"}
)
_DIGEST_LENGTH: Final = 8


class Variables(NamedTuple):
    """``missing`` is None if all variables are known, or else a digest of what may define the others."""

    values: Mapping[str, str]
    missing: str | None = ""
    from_secrets: frozenset[str] = frozenset()  # the names whose values come from a Secret

    def secrets_in(self, document: Document) -> dict[str, str]:
        """Return the variables from Secrets that an object mentions."""
        names = re.findall(r"\$\{(\w+)", repr(document)) if self.from_secrets else ()
        return {name: self.values[name] for name in self.from_secrets.intersection(names)}

    def apply(self, document: Document) -> Document:
        """Return an object with the values. A variable whose value is not known stays in the text."""
        if not self.values and not self.missing:
            return document
        if any(
            mapping(document, "metadata", each).get(_OPT_OUT) == "disabled"
            for each in ("labels", "annotations")
        ):
            return document
        result: Document = self._replace_in(document, typed=True)
        return result | {name: document[name] for name in ("apiVersion", "kind") if not result.get(name)}

    def _replace_in(self, value: Any, typed: bool) -> Any:
        if isinstance(value, dict):
            return {
                self._replace_in(name, False): self._replace_in(each, typed and name not in _TEXT_FIELDS)
                for name, each in value.items()
            }
        if isinstance(value, list):
            return [self._replace_in(each, typed) for each in value]
        if not isinstance(value, str) or "${" not in value:
            return value
        text = _EXPRESSION.sub(self._expand, value)
        if typed and value.startswith("${") and "\n" not in value and "${" not in text:
            with suppress(UserFileError):  # Flux substitutes in the YAML text, so a port becomes a number
                return userfiles.document(text, "")
        return text

    def _expand(self, match: re.Match[str]) -> str:
        name, operation = match.groups()
        if name is None:
            return "$"
        value = self.values.get(name, "" if self.missing is None else None)
        if value is not None and CIPHERTEXT not in value:
            operation = _EXPRESSION.sub(self._expand, operation)
            if (result := _evaluate(value, operation)) is not None:
                return result
        if value is None and not self.missing:
            return match[0]
        return f"${{{name}@{fingerprint([value or self.missing, operation])[:_DIGEST_LENGTH]}}}"


def _evaluate(value: str, operation: str) -> str | None:
    """Return the result of an expression, or None for an operation that is not supported."""
    if not operation:
        return value
    if default := re.fullmatch(r"(?::?=|:-)(.*)", operation, re.DOTALL):
        return value or default[1]
    if "${" in value:
        return None
    if part := re.fullmatch(r":(\d+)(?::(\d+))?", operation):
        return value[int(part[1]) :][: int(part[2]) if part[2] else None]
    if replacement := re.fullmatch(r"/(/?)([^/#%\\][^/\\]*)/([^\\]*)", operation):
        return value.replace(replacement[2], replacement[3], -1 if replacement[1] else 1)
    return {"^^": value.upper(), ",,": value.lower()}.get(operation)
