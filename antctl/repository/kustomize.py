"""Build a kustomization as ``kubectl apply -k`` does, and trace its objects back to their files."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final

from antctl.errors import CommandError
from antctl.repository import sources
from antctl.repository.sources import Source
from runtime import manifestfiles, userfiles
from runtime.locations import FieldPath, Location
from runtime.manifestfiles import Document
from runtime.userfiles import UserFileError

KUSTOMIZATIONS: Final = ("kustomization.yaml", "kustomization.yml", "Kustomization")
KUSTOMIZE_SECONDS: Final = 120
# kubectl comes first: it applies with its built-in kustomize, and another version may build other objects.
_COMMANDS: Final = (("kubectl", "kustomize"), ("kustomize", "build"))
_FOLDER_FIELDS: Final = ("resources", "bases", "components", "generators", "transformers", "validators")
_ORIGIN: Final = "config.kubernetes.io/origin"


def file_in(folder: Path) -> Path | None:
    """Return the kustomization file of a folder, if it has one."""
    return next(filter(Path.is_file, (folder / name for name in KUSTOMIZATIONS)), None)


def is_component(kustomization: Path) -> bool:
    return _load(kustomization).get("kind") == "Component"


def inputs(kustomization: Path) -> set[Path]:
    """Return the resolved paths of the files that a kustomization uses, directly or through others."""
    found: set[Path] = set()
    pending = [kustomization]
    while pending:
        file = pending.pop()
        for path in _references(file.parent, _load(file)):
            if path.resolve() not in found and path.name in KUSTOMIZATIONS:
                pending.append(path)
            found.add(path.resolve())
    return found - {kustomization.resolve()}


def check_standalone(file: Path) -> None:
    """Raise CommandError if a kustomization in the file's folder, or the folder above, uses it as a patch."""
    for kustomization in filter(None, map(file_in, file.resolve().parents[:2])):
        folder = kustomization.parent
        patches = [value for field, value in _load(kustomization).items() if field.startswith("patches")]
        if any(map(file.samefile, _references(folder, patches))):
            raise CommandError(f"{file} is only a patch in {kustomization}: name the folder {folder}")


def _load(kustomization: Path) -> Document:
    documents = userfiles.documents(userfiles.read(kustomization), str(kustomization))
    return documents[0] if documents and isinstance(documents[0], dict) else {}


def _references(folder: Path, value: Any, field: str = "") -> Iterator[Path]:
    """Yield the existing files that a kustomization names; for a folder, its kustomization file."""
    if isinstance(value, dict):
        for name, each in value.items():
            yield from _references(folder, each, name)
    elif isinstance(value, list):
        for each in value:
            yield from _references(folder, each, field)
    elif isinstance(value, str):
        path = folder / (value.rpartition("=")[2] if field == "files" else value)
        if os.path.isfile(path):
            yield path
        elif field in _FOLDER_FIELDS and os.path.isdir(path) and (file := file_in(path)):
            yield file


def build(kustomization: Path, notes: list[str], subfolder: str = "") -> list[tuple[Source, Document]]:
    """Return the objects that a kustomization builds. Raises CommandError or UserFileError."""
    folder = kustomization.parent
    command = next((each for each in _COMMANDS if shutil.which(each[0])), None)
    if command is None:
        raise CommandError(f"{folder} is a kustomization: put kustomize or kubectl into PATH to build it")
    if command[0] != "kubectl":
        notes.append("kubectl is not in PATH, so kustomize was used: `kubectl apply -k` may differ from it")
    origins = _Origins(kustomization, command)
    return [
        (Source(str(folder), partial(origins.locate, each), subfolder), each)
        for each in _run(command, folder)
    ]


def _run(command: tuple[str, str], folder: Path) -> list[Document]:
    failure = f"`{' '.join(command)} {folder}` failed"
    remedy = f"correct {file_in(folder)}, or build it yourself and name the output (- for stdin)"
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
    return manifestfiles.parse(userfiles.decode(done.stdout, str(folder)), str(folder))


class _Origins:
    """Finds the files that define a kustomization's objects. The first lookup costs a second build."""

    def __init__(self, kustomization: Path, command: tuple[str, str]) -> None:
        self._kustomization = kustomization
        self._command = command
        self._parsed: dict[str, list[tuple[Source, Document]]] = {}

    def locate(self, built: Document, path: FieldPath) -> Location:
        api_version, kind, namespace, name = identity = _identity(built)
        candidates = [
            ((len(written[3]), written[2] == namespace), source, document)
            for source, document in self._objects(self._files.get(identity, ""))
            # The built name may have a prefix and a suffix.
            if (written := _identity(document))[:2] == (api_version, kind) and written[3] in name
        ]
        if not candidates:
            return Location(str(self._kustomization), 1)
        _, source, document = max(candidates, key=lambda each: each[0])
        return source.locate(list(_written_path(document, built, path)))

    def _objects(self, file: str) -> list[tuple[Source, Document]]:
        if file and file not in self._parsed:
            self._parsed[file] = []
            with suppress(UserFileError):
                self._parsed[file] = sources.parse(userfiles.read(file, userfiles.MANIFESTS), file)
        return self._parsed.get(file, [])

    @cached_property
    def _files(self) -> dict[tuple[str, ...], str]:
        """The local file of each object, from a temporary overlay that asks kustomize to annotate it."""
        found = {}
        shorten = os.path.normpath if self._kustomization.is_absolute() else os.path.relpath
        with (
            suppress(CommandError, UserFileError, OSError, ValueError),
            tempfile.TemporaryDirectory() as name,
        ):
            overlay = Path(name).resolve()
            base = os.path.relpath(self._kustomization.parent.resolve(), overlay)
            field = "components" if is_component(self._kustomization) else "resources"
            content = {field: [base], "buildMetadata": ["originAnnotations"]}
            (overlay / KUSTOMIZATIONS[0]).write_text(json.dumps(content))
            for each in _run(self._command, overlay):
                annotations = each.get("metadata", {}).get("annotations") or {}
                match userfiles.document(annotations.get(_ORIGIN, ""), _ORIGIN):
                    case {"path": str(path), **others} if "repo" not in others:
                        found[_identity(each)] = shorten(overlay / path)
        return found


def _identity(document: Document) -> tuple[str, ...]:
    meta = document.get("metadata") or {}
    return tuple(
        map(str, (document["apiVersion"], document["kind"], meta.get("namespace"), meta.get("name")))
    )


def _written_path(written: Any, built: Any, path: FieldPath) -> Iterator[str | int]:
    """Translate a path in a built object to its file. It ends at a list whose item comes from a patch."""
    for step in path:
        try:
            built, found = built[step], step
            if isinstance(step, int):
                matching = [index for index, each in enumerate(written) if _is_unpatched(each, built)]
                found = step if step in matching else matching[0]
            written = written[found]
        except (LookupError, TypeError):
            return
        yield found


def _is_unpatched(written: Any, built: Any) -> bool:
    """Return whether two values are equal, apart from the common labels that kustomize adds to selectors."""
    if isinstance(written, dict) and isinstance(built, dict):
        return written.keys() == built.keys() and all(
            each.items() <= built[name].items()
            if name == "matchLabels" and isinstance(each, dict) and isinstance(built[name], dict)
            else _is_unpatched(each, built[name])
            for name, each in written.items()
        )
    if isinstance(written, list) and isinstance(built, list):
        return len(written) == len(built) and all(map(_is_unpatched, written, built))
    return bool(written == built)
