"""Read a repository as it is deployed: plain files, kustomizations, charts, Flux and Argo CD."""

from __future__ import annotations

import os
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from antctl.errors import CommandError
from antctl.repository import entrypoints, files, kustomize, tools, units, unread
from antctl.repository.checkout import Checkout, real
from antctl.repository.deployers import Catalog, lacks_namespace
from antctl.repository.deploying import Deployer
from antctl.repository.kustomize import KUSTOMIZATIONS, KUSTOMIZE_SECONDS
from antctl.repository.outputs import Output
from antctl.repository.settings import DEFAULTS, Settings
from antctl.repository.units import Unit
from antctl.repository.unknowns import Hides, Unknown, fingerprint, listing, refuse_invalid, subject_of
from runtime import userfiles
from runtime.manifestfiles import Document
from runtime.text import abbreviate
from runtime.userfiles import UserFileError

__all__ = ["KUSTOMIZATIONS", "KUSTOMIZE_SECONDS", "Contents", "Manifest", "read", "scan"]

Manifest = tuple[str, Document]  # the name of its source, which may be a `sources.Source`, and the object

_NAMED_IN_NOTE: Final = 3


class Contents(NamedTuple):
    """The objects that some paths deploy, and what could not be read."""

    manifests: list[Manifest]
    unknowns: list[Unknown]


def scan(paths: Sequence[str], settings: Settings, notes: list[str]) -> Contents:
    """Read files, folders and stdin ("-"). Raises CommandError only for a path that is missing or empty."""
    with tools.interruptible():
        return _scan(paths, settings, notes)


def _scan(paths: Sequence[str], settings: Settings, notes: list[str]) -> Contents:
    inputs = [_Input(path, settings) for path in paths]
    present = Catalog(each for one in inputs for each in _documents(one.units))
    outputs = [one.deploy(present, [each for each in inputs if each is not one]) for one in inputs]
    output = Output().add(*outputs)
    unknowns = {(each.version, each.source, each.text): each for each in output.unknowns}
    excluded = {each.subject for each in unknowns.values() if _is_excluded(each, settings)}
    kept = [each for each in unknowns.values() if each.subject not in excluded]
    if any(each.inputs and each.subject in excluded for each in unknowns.values()):
        # A remote chart is left out, so the other paths may be its rendered objects.
        kept += (each for one in outputs if not one.unknowns for each in _without_namespace(one))
    notes += dict.fromkeys(note for one in inputs for note in one.notes(output.files))
    if excluded := excluded.union(*(one.checkout.excluded for one in inputs)):
        notes.append(f"excluded {abbreviate(sorted(excluded), _NAMED_IN_NOTE)}")
    return Contents(list(output.manifests), kept)


def read(path: str, notes: list[str] | None = None) -> list[Manifest]:
    """Return the objects of a file, a folder or stdin ("-"). Adds what was skipped or unknown to ``notes``.

    Raises CommandError for invalid input, and if nothing could be read."""
    notes = [] if notes is None else notes
    manifests, unknowns = scan([path], DEFAULTS, notes)
    refuse_invalid(unknowns)
    unknowns = [each for each in unknowns if each.hides is not Hides.CHANGES]
    if unknowns and not manifests:
        raise CommandError(listing(unknowns))
    notes += listing(unknowns).splitlines()
    return manifests


def _is_excluded(unknown: Unknown, settings: Settings) -> bool:
    return (settings.excludes_object if unknown.source else settings.excludes)(unknown.subject)


def _without_namespace(output: Output) -> Iterator[Unknown]:
    """Yield an unknown for each object of Helm's that would be placed in the default Namespace."""
    remedy = "`helm template` adds none, so list its output in a kustomization that sets `namespace`"
    for source, each in output.manifests:
        if not source.deployer and lacks_namespace(each) and files.matters(each["kind"]):
            subject = subject_of(each)
            yield Unknown(subject, f"{subject} has no Namespace", remedy, inputs=(each,), source=source)


def _documents(found: Sequence[Unit]) -> Iterator[Document]:
    for unit in found:
        yield from (each for _, each in files.without_encrypted(unit.output.manifests).manifests)


class _Input:
    """One path that the user named."""

    def __init__(self, path: str, settings: Settings) -> None:
        target = Path(path)
        if path != "-" and not (path and os.path.exists(path)):
            raise CommandError(f"{path or 'an empty path'} does not exist: name a manifest or a folder")
        self.checkout = Checkout(
            None if path == "-" else target if target.is_dir() else target.parent, settings
        )
        self._skipped: units.Skipped = defaultdict(list)
        self._applied: list[Path] = []
        self.is_folder = path != "-" and (target.is_dir() or target.name in KUSTOMIZATIONS)
        if self.is_folder:
            self.units = units.of_folder(self.checkout, self._skipped)
        else:
            self.units = [self._read_stdin() if path == "-" else self._read_file(target)]
        is_empty = not any(each.output.manifests or each.output.unknowns for each in self.units)
        if is_empty and path == "-":
            raise CommandError("stdin has no object in it: pipe a manifest in")
        if is_empty and not self.checkout.excluded:
            raise CommandError(
                f"{path} has no object in it: name a manifest, or a folder of YAML or JSON files"
            )

    def _read_stdin(self) -> Unit:
        try:
            text = userfiles.read_stream(sys.stdin.buffer, "stdin", userfiles.MANIFESTS)
            return Unit(Path(), files.parse(text, "stdin", "stdin"))
        except UserFileError as error:
            return Unit(Path(), Output(unknowns=[Unknown("stdin", str(error), invalid=True)]))

    def _read_file(self, target: Path) -> Unit:
        file = self.checkout.folder / target.name
        try:
            kustomize.check_standalone(target)
        except CommandError as error:
            return Unit(file, Output(unknowns=[Unknown(target.name, str(error), invalid=True)]))
        return Unit(file, files.read(self.checkout, file, listed=True))

    def deploy(self, present: Catalog, others: Sequence[_Input]) -> Output:
        """Return what the path deploys. ``present`` has the objects of all paths."""
        checkout, holds_entry = self.checkout, entrypoints.holds_entry
        plain = [one for one in others if not any(map(holds_entry, one.units))]
        deployer = Deployer(checkout, present, [each for one in plain for each in _documents(one.units)])
        if claims := deployer.claims(each for unit in self.units for each in unit.output.manifests):
            checkout.find_root(claims, [unit.file for unit in self.units if holds_entry(unit)])
        if applied := entrypoints.deploy(checkout, deployer, self.units):
            inner = [
                one for one in others if not one.is_folder or checkout.folder in one.checkout.folder.parents
            ]
            used = {real(unit.file) for one in inner for unit in one.units}
            used.update(*(each.files for each in applied.values()))
            rest = Output(unknowns=list(entrypoints.undeployed(checkout, self.units, used)))
        else:
            applied, rest = entrypoints.deploy_all(
                checkout, deployer, self.units, self._skipped.get(units.UNRELATED, [])
            )
        self._applied = list(applied)
        rest.unknowns += unread.submodules(checkout) if self.is_folder else ()
        whole = Output().add(*applied.values(), rest)
        opaque = (each for each in whole.unknowns if not _is_excluded(each, checkout.settings))
        if self.is_folder and (reader := next(filter(unread.may_read_files, opaque), None)):
            used = whole.files.union(*(unit.output.files for one in (self, *others) for unit in one.units))
            rest.unknowns += unread.data_files(checkout, used, reader)
        for folder, each in applied.items() if len(applied) > 1 else ():
            # Two clusters may have an unknown with the same subject and content.
            each.unknowns = [
                one._replace(digest=fingerprint([one.digest, checkout.subject(folder)]))
                for one in each.unknowns
            ]
        return Output().add(*applied.values(), rest)

    def notes(self, used: set[Path]) -> Iterator[str]:
        yield from sorted(self.checkout.notes)
        if len(self._applied) > 1:
            yield f"assumed that all of these are applied: {self._listed(self._applied)}"
        for reason, found in self._skipped.items():
            if paths := [each for each in found if each not in used]:
                yield f"skipped {self._listed(paths)}{':' if len(paths) == 1 else ', each because'} {reason}"

    def _listed(self, paths: Sequence[Path]) -> str:
        return abbreviate([self.checkout.shown(path) for path in paths], _NAMED_IN_NOTE)
