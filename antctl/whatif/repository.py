"""Read manifests as a repository holds them: plain files, kustomizations, and unrelated files."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from antctl.errors import CommandError
from runtime import manifestfiles, userfiles
from runtime.manifestfiles import Document
from runtime.userfiles import UserFileError

Manifest = tuple[str, Document]  # the name of its source, and the object

KUSTOMIZATIONS: Final = ("kustomization.yaml", "kustomization.yml", "Kustomization")
KUSTOMIZE_SECONDS: Final = 120
_OBJECT_FIELDS: Final = frozenset({"apiVersion", "kind", "metadata", "spec"})


def read(path: str, notes: list[str] | None = None) -> list[Manifest]:
    """Return the objects of a file, a folder or stdin ("-"). Adds skipped files to ``notes``.

    Raises CommandError."""
    notes = [] if notes is None else notes
    target = Path(path)
    try:
        if path == "-":
            return [("stdin", each) for each in manifestfiles.read_stream(sys.stdin.buffer, "stdin")]
        if target.is_dir():
            found = list(_read_folder(target, notes))
        elif target.name in KUSTOMIZATIONS:
            found = _build(target.parent)
        else:
            found = [(path, each) for _, each in manifestfiles.read([target])]
            _check_standalone(target)
    except UserFileError as error:
        raise CommandError(str(error)) from None
    except OSError as error:
        raise CommandError(f"{error.filename or path} cannot be read: {error.strerror}") from None
    if not found:
        raise CommandError(f"{path} has no object in it: name a manifest, or a folder of YAML or JSON files")
    return found


def _read_folder(folder: Path, notes: list[str]) -> Iterator[Manifest]:
    files = list(_walk(folder, notes))
    kustomizations = [file for file in files if file.name in KUSTOMIZATIONS]
    roots = {file.parent for file in kustomizations}
    used = {path for file in kustomizations for path in _references(file, _load(file))}
    for file in files:
        if file.name in KUSTOMIZATIONS:
            if file.parent.resolve() not in used:  # otherwise it is a base or a component
                yield from _build(file.parent)
        elif file.resolve() in used:
            continue
        elif not roots.isdisjoint(file.parents):
            notes.append(f"skipped {file}: no kustomization lists it")
        elif file.name == "Chart.yaml":
            raise CommandError(f"{file.parent} is a Helm chart: pipe `helm template` into `what-if -f -`")
        elif file.suffix.lower() in manifestfiles.ENDINGS:
            yield from _read_file(file, notes)
        else:
            notes.append(f"skipped {file}: its name does not end in {', '.join(manifestfiles.ENDINGS)}")


def _walk(folder: Path, notes: list[str]) -> Iterator[Path]:
    """Yield the files of a folder, then those of its subfolders."""
    for entry in sorted(folder.iterdir(), key=lambda each: (each.is_dir(), each.name)):
        if not entry.is_dir():
            if not entry.name.startswith("."):  # left by editors and macOS
                yield entry
        elif entry.is_symlink():
            notes.append(f"skipped {entry}: it is a link to a folder")
        elif entry.name != ".git":
            yield from _walk(entry, notes)


def _read_file(file: Path, notes: list[str]) -> Iterator[Manifest]:
    documents = userfiles.documents(userfiles.read(file, userfiles.MANIFESTS), str(file), separated=True)
    mappings = (item for each in documents for item in (each if isinstance(each, list) else [each]))
    if any(isinstance(each, dict) and _OBJECT_FIELDS & each.keys() for each in mappings):
        yield from ((str(file), each) for each in manifestfiles.unfold(documents, str(file)))
    else:
        notes.append(f"skipped {file}: it holds no Kubernetes object")


def _load(kustomization: Path) -> Any:
    return userfiles.document(userfiles.read(kustomization), str(kustomization))


def _references(kustomization: Path, value: Any) -> Iterator[Path]:
    """Yield the existing files and kustomization folders that a kustomization names."""
    if isinstance(value, dict):
        for field, each in value.items():
            for path in _references(kustomization, each):
                if field in ("resources", "bases", "components") or path.is_file():
                    yield path
    elif isinstance(value, list):
        for each in value:
            yield from _references(kustomization, each)
    elif isinstance(value, str) and os.path.exists(path := kustomization.parent / value.rpartition("=")[2]):
        yield path.resolve()


def _check_standalone(file: Path) -> None:
    """Reject a file that a kustomization in its folder, or the folder above, uses as a patch."""
    for folder in file.resolve().parents[:2]:
        for kustomization in filter(Path.is_file, (folder / name for name in KUSTOMIZATIONS)):
            content = _load(kustomization)
            fields = content.items() if isinstance(content, dict) else ()
            patches = [value for field, value in fields if field.startswith("patches")]
            if file.resolve() in _references(kustomization, patches):
                raise CommandError(f"{file} is only a patch in {kustomization}: name the folder {folder}")


def _build(folder: Path) -> list[Manifest]:
    command = next(
        (each for each in (("kustomize", "build"), ("kubectl", "kustomize")) if shutil.which(each[0])), None
    )
    if command is None:
        raise CommandError(f"{folder} is a kustomization: put kustomize or kubectl into PATH to build it")
    failure = f"`{' '.join(command)} {folder}` failed"
    remedy = "correct it, or pipe the built manifests into `what-if -f -`"
    try:
        done = subprocess.run(
            [*command, folder.resolve()],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=KUSTOMIZE_SECONDS,
        )
    except subprocess.TimeoutExpired:
        raise CommandError(f"{failure} to finish in {KUSTOMIZE_SECONDS} s: {remedy}") from None
    if done.returncode:
        raise CommandError(f"{failure}: {done.stderr.decode(errors='replace').strip()}; {remedy}")
    source = str(folder)
    return [(source, each) for each in manifestfiles.parse(userfiles.decode(done.stdout, source), source)]
