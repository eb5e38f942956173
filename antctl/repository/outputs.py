"""The result of reading some input, and access to objects that have not been validated."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from antctl.repository.sources import Source
from antctl.repository.unknowns import Unknown
from runtime.manifestfiles import Document


@dataclass
class Output:
    """The objects of some input, what could not be read, and the files that were used."""

    manifests: list[tuple[Source, Document]] = field(default_factory=list)
    unknowns: list[Unknown] = field(default_factory=list)
    files: set[Path] = field(default_factory=set)

    def add(self, *others: Output) -> Output:
        for other in others:
            self.manifests += other.manifests
            self.unknowns += other.unknowns
            self.files |= other.files
        return self


def mapping(value: Any, *path: str) -> Document:
    """Return the mapping at a path of an object that has not been validated, or an empty one."""
    for step in path:
        value = value.get(step) if isinstance(value, dict) else None
    return value if isinstance(value, dict) else {}


def items(value: Any) -> list[Any]:
    """Return a list as it is, and any other value as a list of at most one item."""
    return value if isinstance(value, list) else [value] if value else []


def merged(base: Document, override: Document) -> Document:
    """Merge mappings at every level. All other values of ``override`` replace those of ``base``."""
    return base | {
        name: merged(mapping(base, name), each) if isinstance(each, dict) else each
        for name, each in override.items()
    }
