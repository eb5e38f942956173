"""Build a kustomization as ``kubectl apply -k`` does, and trace its objects back to their files."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final

from antctl.errors import CommandError
from antctl.repository import digests, kustomizations, sources, tools
from antctl.repository.checkout import KUSTOMIZATIONS, Checkout, real
from antctl.repository.kustomizations import file_in, inputs
from antctl.repository.outputs import Output, mapping
from antctl.repository.sources import Source
from antctl.repository.staging import Stage
from antctl.repository.tools import ToolError
from antctl.repository.unknowns import Unknown, listing
from runtime import manifestfiles, userfiles
from runtime.locations import FieldPath, Location
from runtime.manifestfiles import Document
from runtime.userfiles import UserFileError

__all__ = ["KUSTOMIZATIONS", "build", "check_standalone", "file_in", "inputs", "is_component", "render"]

KUSTOMIZE_SECONDS: Final = tools.SECONDS
# kubectl comes first: it applies with its built-in kustomize, and another version may build other objects.
_COMMANDS: Final = (("kubectl", "kustomize"), ("kustomize", "build"))
_UNRESTRICTED: Final = ("--load-restrictor=LoadRestrictionsNone",)
_ORIGIN: Final = "config.kubernetes.io/origin"


def is_component(kustomization: Path) -> bool:
    return kustomizations.load_or_empty(kustomization).get("kind") == "Component"


def check_standalone(file: Path) -> None:
    """Raise CommandError if a kustomization in the file's folder, or the folder above, uses it as a patch."""
    for kustomization in filter(None, map(file_in, real(file).parents[:2])):
        folder, content = kustomization.parent, kustomizations.load_or_empty(kustomization)
        patches = {field: value for field, value in content.items() if str(field).startswith("patches")}
        if any(map(file.samefile, kustomizations.existing(folder, patches))):
            raise CommandError(f"{file} is only a patch in {kustomization}: name the folder {folder}")


def build(kustomization: Path, notes: list[str], subfolder: str = "") -> list[tuple[Source, Document]]:
    """Return the objects that a kustomization builds. Raises CommandError unless all of it was built."""
    checkout = Checkout(kustomization.parent)
    output = render(checkout, checkout.folder)
    if output.unknowns:
        raise CommandError(listing(output.unknowns))
    notes += checkout.notes
    return [(Source(source, source.locate, subfolder), each) for source, each in output.manifests]


def render(checkout: Checkout, folder: Path, edits: Document | None = None) -> Output:
    """Build a folder. ``edits`` are a deployer's changes, see `Stage`; it may use files of other folders."""
    shown, file = checkout.shown(folder), file_in(folder)
    output = Output(files={real(file)} if file else set())
    command: tuple[str, ...] = next((each for each in _COMMANDS if shutil.which(each[0])), ())
    failure, invalid = f"{shown} is a kustomization: put kustomize or kubectl into PATH to build it", False
    options = () if edits is None else _UNRESTRICTED
    for checked in (False, True):  # parsing every file takes time, so it is done only after a failure
        stage = None
        try:
            stage = Stage(checkout, folder, edits or {}, checked)
            output.files |= stage.output.files
            if not command:
                break
            built = _run(checkout, (*command, *options), stage)
        except (ToolError, UserFileError, OSError) as error:
            if edits is None and "is not in or below" in str(error):
                # Flux allows such files, and the Kustomization that deploys an entry point may be elsewhere.
                relaxed = render(checkout, folder, {})
                if any(".toolkit.fluxcd.io/" in str(each["apiVersion"]) for _, each in relaxed.manifests):
                    return relaxed
            remedy = f"correct {checkout.shown(file or folder)}, or build it yourself and name the output"
            failure = f"`{' '.join(command or _COMMANDS[0])} {shown}` failed: {error}; {remedy} (- for stdin)"
            invalid = getattr(error, "invalid", stage is None) and (stage is None or stage.is_complete)
            continue
        if command[0] != "kubectl":
            checkout.notes.add(
                "kubectl is not in PATH, so kustomize was used: `kubectl apply -k` may differ from it"
            )
        origins = _Origins(checkout, (*command, *options), stage)
        output.manifests = [(Source(shown, partial(origins.locate, each)), each) for each in built]
        return output.add(stage.output)
    output.files |= inputs(file, checkout.contains) if file else set()
    unstaged = [] if stage else [folder, *kustomizations.existing(folder, edits)]
    digest = digests.of_paths(checkout, [*output.files, *unstaged], digests.of_values(edits))
    output.unknowns = [each for each in stage.output.unknowns if each.invalid] if stage else []
    output.unknowns.append(Unknown(checkout.subject(file or folder), failure, digest=digest, invalid=invalid))
    return output


def _run(checkout: Checkout, command: tuple[str, ...], stage: Stage, **more: Any) -> list[Document]:
    with tools.scratch() as scratch:
        try:
            text = tools.run([*command, stage.write(scratch, **more)], scratch)
        except ToolError as error:
            message = str(error).replace(f"{scratch}{checkout.root}", checkout.shown(checkout.root))
            raise ToolError(message.replace(str(scratch), ""), error.invalid) from None
    return manifestfiles.parse(text, checkout.shown(stage.folder))


class _Origins:
    """Finds the files that define a kustomization's objects. The first lookup costs a second build."""

    def __init__(self, checkout: Checkout, command: tuple[str, ...], stage: Stage) -> None:
        self._checkout = checkout
        self._command = command
        self._stage = stage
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
            return Location(self._checkout.shown(self._stage.top), 1)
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
        """The file of each object, from a build that asks kustomize to annotate it."""
        found = {}
        with suppress(ToolError, UserFileError, OSError):
            for each in _run(self._checkout, self._command, self._stage, buildMetadata=["originAnnotations"]):
                match userfiles.document(mapping(each, "metadata", "annotations").get(_ORIGIN, ""), _ORIGIN):
                    case {"path": str(path)}:
                        file = Path(os.path.normpath(self._stage.folder / path))
                        found[_identity(each)] = self._checkout.shown(file)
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
