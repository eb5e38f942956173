"""Read manifests as a repository holds them: plain files, kustomizations, and unrelated files."""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from antctl.errors import CommandError
from antctl.repository import kustomize, sources
from antctl.repository.kustomize import KUSTOMIZATIONS, KUSTOMIZE_SECONDS
from antctl.repository.settings import Settings
from antctl.repository.unknowns import Unknown
from runtime import manifestfiles, userfiles
from runtime.locations import Locator
from runtime.manifestfiles import Document
from runtime.text import abbreviate
from runtime.userfiles import UserFileError

__all__ = ["KUSTOMIZATIONS", "KUSTOMIZE_SECONDS", "Manifest", "read"]

Manifest = tuple[str, Document]  # the name of its source, which may be a `sources.Source`, and the object
_Skipped = defaultdict[str, list[Path]]  # by reason

_OBJECT_FIELDS: Final = frozenset({"apiVersion", "kind", "metadata", "spec"})
_NAMED_IN_NOTE: Final = 3


class Contents(NamedTuple):
    """The objects that some paths deploy, and what could not be read."""

    manifests: list[Manifest]
    unknowns: list[Unknown]


def scan(paths: Sequence[str], settings: Settings, notes: list[str]) -> Contents:
    """Read files, folders and stdin ("-"). Raises CommandError only for a path that is missing or empty."""
    return Contents([each for path in paths for each in read(path, notes)], [])


def read(path: str, notes: list[str] | None = None) -> list[Manifest]:
    """Return the objects of a file, a folder or stdin ("-"). Summarizes skipped files in ``notes``.

    Raises CommandError."""
    try:
        found = list(_read(path, [] if notes is None else notes))
    except UserFileError as error:
        raise CommandError(str(error)) from None
    except OSError as error:
        raise CommandError(f"{error.filename or path} cannot be read: {error.strerror}") from None
    if not found and path == "-":
        raise CommandError("stdin has no object in it: pipe a manifest in")
    if not found:
        raise CommandError(f"{path} has no object in it: name a manifest, or a folder of YAML or JSON files")
    return found


def _read(path: str, notes: list[str]) -> Iterator[Manifest]:
    target = Path(path)
    if path == "-":
        yield from sources.parse(
            userfiles.read_stream(sys.stdin.buffer, "stdin", userfiles.MANIFESTS), "stdin"
        )
    elif not path or not target.exists():
        raise CommandError(f"{path or 'an empty path'} does not exist: name a manifest or a folder")
    elif target.is_dir() or target.name in KUSTOMIZATIONS:
        yield from _read_folder(target if target.is_dir() else target.parent, notes)
    else:
        yield from sources.parse(userfiles.read(path, userfiles.MANIFESTS), path)
        kustomize.check_standalone(target)


def _read_folder(folder: Path, notes: list[str]) -> Iterator[Manifest]:
    """Yield the objects of a folder. Below a kustomization, only that decides which files count."""
    skipped: _Skipped = defaultdict(list)
    files = list(_walk(folder, skipped))
    kustomizations = {file.parent: file for file in files if file.name in KUSTOMIZATIONS}
    applied = _applied(folder, kustomizations)
    for file in applied:
        subfolder = "" if file.parent == folder else str(file.parent.relative_to(folder))
        yield from kustomize.build(file, notes, subfolder)
    if len(applied) > 1:
        notes.append(f"assumed that all of these are applied: {_listed([each.parent for each in applied])}")
    used = {path for file in applied for path in (file.resolve(), *kustomize.inputs(file))}
    for file in files:
        if used and file.resolve() in used:
            continue
        if kustomizations and not kustomizations.keys().isdisjoint(file.parents):
            skipped["no kustomization lists it"].append(file)
        elif file.name == "Chart.yaml":
            raise CommandError(f"{file.parent} is a Helm chart: pipe `helm template` in, with - as the path")
        elif file.suffix.lower() in manifestfiles.ENDINGS:
            yield from _read_file(file, skipped)
        else:
            skipped[f"its name does not end in {', '.join(manifestfiles.ENDINGS)}"].append(file)
    for reason, paths in skipped.items():
        notes.append(f"skipped {_listed(paths)}{':' if len(paths) == 1 else ', each because'} {reason}")


def _applied(folder: Path, kustomizations: dict[Path, Path]) -> list[Path]:
    """Return the folder's own kustomization, or else the outermost ones that are not bases or components."""
    if folder in kustomizations:
        return [kustomizations[folder]]
    outermost = [
        file for path, file in kustomizations.items() if kustomizations.keys().isdisjoint(path.parents)
    ]
    inputs = {file.resolve(): kustomize.inputs(file) for file in outermost}
    # Kustomizations that list each other are built, so that kustomize reports the cycle.
    bases = {path for file, paths in inputs.items() for path in paths if file not in inputs.get(path, ())}
    return [file for file in outermost if file.resolve() not in bases and not kustomize.is_component(file)]


def _listed(paths: Sequence[Path]) -> str:
    return abbreviate([str(path) for path in paths], _NAMED_IN_NOTE)


def _walk(folder: Path, skipped: _Skipped, built: bool = False) -> Iterator[Path]:
    """Yield the files of a folder, then those of its subfolders. ``built`` is set below a kustomization."""
    built = built or kustomize.file_in(folder) is not None
    for entry in sorted(folder.iterdir(), key=lambda each: (each.is_dir(), each.name)):
        if not entry.is_dir():
            if not entry.name.startswith("."):  # left by editors and macOS
                yield entry
        elif entry.is_symlink():
            if not built:  # kustomize follows links
                skipped["it is a link to a folder"].append(entry)
        elif entry.name != ".git":
            yield from _walk(entry, skipped, built)


def _read_file(file: Path, skipped: _Skipped) -> Iterator[Manifest]:
    text = userfiles.read(file, userfiles.MANIFESTS)
    documents = userfiles.documents(text, str(file), separated=True)
    mappings = (item for each in documents for item in (each if isinstance(each, list) else [each]))
    if any(isinstance(each, dict) and _OBJECT_FIELDS & each.keys() for each in mappings):
        yield from sources.objects(documents, Locator(str(file), text))
    else:
        skipped["it holds no Kubernetes object"].append(file)
