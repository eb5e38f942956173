"""Find the files and folders that a kustomization names."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import filterfalse
from pathlib import Path
from typing import Any, Final

from antctl.repository.checkout import KUSTOMIZATIONS, real
from runtime import userfiles
from runtime.manifestfiles import Document
from runtime.userfiles import UserFileError

# Field names are in lower case, because kustomize ignores their case.
RESOURCES: Final = ("resources", "bases")
PLUGINS: Final = ("generators", "transformers", "validators")
FOLDERS: Final = (*RESOURCES, *PLUGINS, "components")
_FILES: Final = (
    *("crds", "configurations", "patches", "patchesstrategicmerge", "path", "paths", "files", "envs", "env"),
    *("targetfilepath", "valuesfile", "additionalvaluesfiles"),
)
_WITHOUT_FILES: Final = ("fields", "fieldspecs", "target", "valuesinline")
REMOTE: Final = re.compile(r"[\w+]+://|git::|[\w.-]+@[\w.-]+[:/]|github\.com[:/]", re.IGNORECASE)


def file_in(folder: Path) -> Path | None:
    """Return the kustomization file of a folder, if it has one."""
    return next(filter(os.path.isfile, (folder / name for name in KUSTOMIZATIONS)), None)


def load(kustomization: Path, shown: str = "") -> Document:
    """Return the content of a kustomization file. Raises UserFileError."""
    documents = userfiles.documents(userfiles.read(kustomization), shown or str(kustomization))
    return documents[0] if documents and isinstance(documents[0], dict) else {}


def load_or_empty(kustomization: Path) -> Document:
    with suppress(UserFileError):
        return load(kustomization)
    return {}


def names(value: Any, field: str = "") -> Iterator[str]:
    """Yield the paths and URLs in a kustomization, or in the value of one of its fields."""
    if isinstance(value, dict):
        for name, each in value.items():
            if str(name).lower() not in _WITHOUT_FILES:
                yield from names(each, str(name).lower())
    elif isinstance(value, list):
        for each in value:
            yield from names(each, field)
    elif isinstance(value, str) and (field in FOLDERS or field in _FILES) and "\n" not in value.strip():
        yield value.split("=", 1)[-1] if field == "files" and not REMOTE.match(value) else value


def existing(folder: Path, value: Any) -> Iterator[Path]:
    """Yield the existing files that a kustomization names; for a folder, its kustomization file."""
    for name in filterfalse(os.path.isabs, names(value)):
        if os.path.isfile(path := folder / name):
            yield path
        elif file := file_in(path):
            yield file


def inputs(kustomization: Path, is_allowed: Callable[[Path], bool] = bool) -> set[Path]:
    """Return the resolved paths of the files that a kustomization uses, directly or through others."""
    found: set[Path] = set()
    pending = [kustomization]
    while pending:
        file = pending.pop()
        for path in filter(is_allowed, existing(file.parent, load_or_empty(file))):
            if real(path) not in found and path.name in KUSTOMIZATIONS:
                pending.append(path)
            found.add(real(path))
    return found - {real(kustomization)}
