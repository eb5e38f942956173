"""Read a repository as it is deployed: plain files, kustomizations, charts, Flux and Argo CD."""

from __future__ import annotations

import os
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from antctl.errors import CommandError
from antctl.repository import deploying, digests, files, helm, kustomize, units
from antctl.repository.checkout import Checkout, real
from antctl.repository.deployers import Catalog
from antctl.repository.deploying import Deployer, Result
from antctl.repository.kustomize import KUSTOMIZATIONS, KUSTOMIZE_SECONDS
from antctl.repository.outputs import Output
from antctl.repository.settings import DEFAULTS, Settings
from antctl.repository.units import Unit
from antctl.repository.unknowns import Unknown, listing, refuse_invalid
from runtime import userfiles
from runtime.manifestfiles import Document
from runtime.text import abbreviate
from runtime.userfiles import UserFileError

__all__ = ["KUSTOMIZATIONS", "KUSTOMIZE_SECONDS", "Contents", "Manifest", "read", "scan"]

Manifest = tuple[str, Document]  # the name of its source, which may be a `sources.Source`, and the object

_NAMED_IN_NOTE: Final = 3
_UNDEPLOYED: Final = "name it as a further path (with --from) if you apply it, or leave it out with --exclude"


class Contents(NamedTuple):
    """The objects that some paths deploy, and what could not be read."""

    manifests: list[Manifest]
    unknowns: list[Unknown]


def scan(paths: Sequence[str], settings: Settings, notes: list[str]) -> Contents:
    """Read files, folders and stdin ("-"). Raises CommandError only for a path that is missing or empty."""
    inputs = [_Input(path, settings) for path in paths]
    present = Catalog(each for one in inputs for each in _documents(one.units))
    output = Output()
    for one in inputs:
        output.add(one.deploy(present, [each for each in inputs if each is not one]))
    unknowns = {(each.version, each.source, each.text): each for each in output.unknowns}
    excluded = {each.subject for each in unknowns.values() if settings.excludes(each.subject)}
    kept = [each for each in unknowns.values() if each.subject not in excluded]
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
    if unknowns and not manifests:
        raise CommandError(listing(unknowns))
    notes += listing(unknowns).splitlines()
    return manifests


def _documents(found: Sequence[Unit]) -> Iterator[Document]:
    for unit in found:
        yield from (each for _, each in files.without_encrypted(unit.output.manifests).manifests)


def _holds_entry(unit: Unit) -> bool:
    return any(deploying.is_entry(each) for _, each in unit.output.manifests)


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
        self._is_folder = path != "-" and (target.is_dir() or target.name in KUSTOMIZATIONS)
        if self._is_folder:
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
        """Return what the path deploys. Its ``files`` are those that Flux and Argo CD use."""
        supplied = [
            each for one in others if not any(map(_holds_entry, one.units)) for each in _documents(one.units)
        ]
        deployer = Deployer(self.checkout, present, supplied)
        if claims := deployer.claims(each for unit in self.units for each in unit.output.manifests):
            self.checkout.find_root(claims, [unit.file for unit in self.units if _holds_entry(unit)])
        entries = self._entry_points()
        results = self._outermost(deployer, entries)
        if not any(each.is_local for each in results.values()):
            return self._deploy_all(deployer)
        self._applied = list(results)
        output = Output().add(*(each.output for each in results.values()))
        used = output.files | {real(unit.file) for folder in results for unit in entries[folder]}
        named = {real(unit.file) for one in others for unit in one.units}
        for unit in self.units:
            if real(unit.file) not in used and real(unit.file) not in named:
                output.unknowns += self._undeployed(unit)
        return output

    def _entry_points(self) -> dict[Path, list[Unit]]:
        """Return the folders that hold Flux Kustomizations or Applications, each with the units in it."""

        def folder(unit: Unit) -> Path:
            parent = unit.file.parent
            return (
                parent.parent if parent.name == "flux-system" and parent != self.checkout.folder else parent
            )

        entries: dict[Path, list[Unit]] = {folder(unit): [] for unit in self.units if _holds_entry(unit)}
        for unit in self.units if entries else ():
            entries.get(folder(unit), []).append(unit)
        return entries

    def _outermost(self, deployer: Deployer, entries: dict[Path, list[Unit]]) -> dict[Path, Result]:
        """Deploy the entry points, except those that another one deploys."""

        def is_covered(folder: Path) -> bool:
            holders = {real(unit.file) for unit in entries[folder] if _holds_entry(unit)}
            return holders <= set().union(
                *(each.output.files for other, each in results.items() if other != folder)
            )

        # To save builds, begin with the entry points that are not below a path that another one deploys.
        targets = {
            folder: {
                self.checkout.resolve(path)
                for unit in found
                for _, path in deployer.claims(unit.output.manifests)
            }
            for folder, found in entries.items()
        }
        order = sorted(
            entries,
            key=lambda folder: sum(
                not paths.isdisjoint((folder, *folder.parents))
                for other, paths in targets.items()
                if other != folder
            ),
        )
        results: dict[Path, Result] = {}
        for folder in order:
            if not is_covered(folder):
                subfolder = self.checkout.subject(folder) if self._is_folder else ""
                results[folder] = deployer.deploy([unit.output for unit in entries[folder]], subfolder)
        for folder in reversed(list(results)):
            if is_covered(folder):
                del results[folder]
        # A file that one entry point deploys does not also count as the neighbor of another's objects.
        for folder in results:
            used = set().union(*(each.output.files for other, each in results.items() if other != folder))
            if len(rest := [unit for unit in entries[folder] if real(unit.file) not in used]) < len(
                entries[folder]
            ):
                results[folder] = deployer.deploy(
                    [unit.output for unit in rest], self.checkout.subject(folder)
                )
        return results

    def _deploy_all(self, deployer: Deployer) -> Output:
        """Deploy every unit, except the charts that a HelmRelease installs."""
        output = deployer.deploy([unit.output for unit in self.units if not unit.is_built], "").output
        built = {
            unit.file: deployer.deploy(
                [unit.output], self.checkout.subject(unit.file.parent).removesuffix(".")
            ).output
            for unit in self.units
            if unit.is_built
        }
        used = output.files.union(*(each.files for each in built.values()))
        used |= {
            file
            for unit in self.units
            if unit.is_built
            for file in unit.output.files
            if file != unit.file and file.name == helm.CHART
        }
        self._applied = [file.parent for file in built if file not in used]
        return Output().add(*(each for file, each in built.items() if file not in used), output)

    def _undeployed(self, unit: Unit) -> list[Unknown]:
        """Return what is unknown about a unit that no Flux or Argo CD object deploys."""
        readable = files.without_encrypted(unit.output.manifests)
        unknowns = [each._replace(invalid=False) for each in unit.output.unknowns + readable.unknowns]
        if found := [each for _, each in readable.manifests if files.matters(each["kind"])]:
            path = unit.file.parent if unit.is_built else unit.file
            text = f"{self.checkout.shown(path)} has objects that no Flux or Argo CD object deploys"
            digest = digests.of_objects(self.checkout, found)
            unknowns.append(Unknown(self.checkout.subject(path), text, _UNDEPLOYED, digest=digest))
        return unknowns

    def notes(self, used: set[Path]) -> Iterator[str]:
        yield from sorted(self.checkout.notes)
        if len(self._applied) > 1:
            yield f"assumed that all of these are applied: {self._listed(self._applied)}"
        for reason, found in self._skipped.items():
            if paths := [each for each in found if each not in used]:
                yield f"skipped {self._listed(paths)}{':' if len(paths) == 1 else ', each because'} {reason}"

    def _listed(self, paths: Sequence[Path]) -> str:
        return abbreviate([self.checkout.shown(path) for path in paths], _NAMED_IN_NOTE)
