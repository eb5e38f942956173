"""Split a folder into the units that can be applied alone: kustomizations, charts and other files."""

from __future__ import annotations

import errno
import os
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from antctl.repository import files, helm, kustomizations, kustomize, tools
from antctl.repository.checkout import KUSTOMIZATIONS, MAX_DEPTH, Checkout, real
from antctl.repository.outputs import Output
from antctl.repository.unknowns import Unknown
from runtime import manifestfiles

Skipped = defaultdict[str, list[Path]]  # by reason
UNRELATED: Final = "it holds no Kubernetes object"


class Unit(NamedTuple):
    """``file`` is a manifest or, if the unit ``is_built``, its kustomization or Chart.yaml."""

    file: Path
    output: Output
    is_built: bool = False


def of_folder(checkout: Checkout, skipped: Skipped) -> list[Unit]:
    """Read and build a folder. Below a kustomization or chart, only that decides which files count."""
    units: list[Unit] = []
    if checkout.excludes(checkout.folder):
        return units
    found = list(_walk(checkout, checkout.folder, units))
    roots = {file.parent: file for file in found if file.name == helm.CHART and file.is_file()}
    roots |= {file.parent: file for file in found if file.name in KUSTOMIZATIONS}
    top = roots.get(checkout.folder)
    applied = [top] if top and top.name != helm.CHART else _applied(checkout, roots)
    outputs = tools.in_parallel(lambda file: _build(checkout, file), applied)
    units += (Unit(file, output, True) for file, output in zip(applied, outputs, strict=True))
    used = {file for output in outputs for file in output.files}
    for file in found:
        if used and real(file) in used:
            continue
        if roots and (owners := _owners(file, roots)):
            if any(each.name != helm.CHART for each in owners):
                skipped["no kustomization lists it"].append(file)
        elif unit := _read(checkout, file, skipped):
            units.append(unit)
    return units


def _owners(path: Path, roots: dict[Path, Path]) -> list[Path]:
    """Return the kustomizations above a path, and the charts that it is a part of."""
    above = (roots[each] for each in path.parents if each in roots)
    return [each for each in above if each.name != helm.CHART or helm.is_part(path.relative_to(each.parent))]


def _walk(checkout: Checkout, folder: Path, unreadable: list[Unit]) -> Iterator[Path]:
    """Yield the files and links of a folder, then those of its subfolders."""
    try:
        if len(folder.parts) > MAX_DEPTH:
            raise OSError(errno.ELOOP, f"it is nested more than {MAX_DEPTH} levels deep")
        entries = sorted(os.scandir(folder), key=lambda each: (each.is_dir(follow_symlinks=False), each.name))
    except OSError as error:
        text = f"{checkout.shown(folder)} cannot be read: {error.strerror}"
        unreadable.append(
            Unit(folder, Output(unknowns=[Unknown(checkout.subject(folder), text, invalid=True)]))
        )
        return
    for entry in entries:
        if entry.name == ".git" or checkout.excludes(path := folder / entry.name):
            continue
        if entry.is_dir(follow_symlinks=False):
            yield from _walk(checkout, path, unreadable)
        elif entry.name.startswith("."):  # most are the settings of tools, or left by editors and macOS
            if entry.is_file(follow_symlinks=False) and re.search(
                rb"(?m)^apiVersion:", files.head(path, 4096)
            ):
                yield path
        elif entry.is_symlink() or entry.is_file():
            yield path


def _applied(checkout: Checkout, roots: dict[Path, Path]) -> list[Path]:
    """Return the outermost kustomizations and charts that are not bases, components or libraries."""
    outermost = [file for folder, file in roots.items() if not _owners(folder, roots)]
    inputs = {
        real(file): kustomizations.inputs(file, checkout.contains)
        for file in outermost
        if file.name != helm.CHART
    }
    # Kustomizations that list each other are built, so that kustomize reports the cycle.
    bases = {path for file, paths in inputs.items() for path in paths if file not in inputs.get(path, ())}
    return [
        file
        for file in outermost
        if real(file) not in bases
        and not kustomize.is_component(file)
        and kustomizations.load_or_empty(file).get("type") != "library"
    ]


def _build(checkout: Checkout, file: Path) -> Output:
    if file.name == helm.CHART:
        return helm.render(checkout, file.parent, helm.Release())
    return kustomize.render(checkout, file.parent)


def _read(checkout: Checkout, file: Path, skipped: Skipped) -> Unit | None:
    is_manifest = file.suffix.lower() in manifestfiles.ENDINGS
    is_link = file.is_symlink()
    if is_link and (is_manifest or file.is_dir()):
        if not real(file).is_relative_to(checkout.root):
            return Unit(file, Output(unknowns=[files.outside(checkout, file)]))
        if file.is_dir() and not real(file).is_relative_to(checkout.folder):
            return Unit(file, Output(unknowns=[files.unrendered(checkout, file, "a link to a folder")]))
    if is_link and file.is_dir():
        skipped["it is a link to a folder"].append(file)
    elif (not is_link or checkout.contains(file)) and (language := files.language(file)):
        return Unit(file, Output(unknowns=[files.unrendered(checkout, file, language)], files={file}))
    elif not is_manifest:
        skipped[f"its name does not end in {', '.join(manifestfiles.ENDINGS)}"].append(file)
    elif (output := files.read(checkout, file)).manifests or output.unknowns:
        return Unit(file, output)
    else:
        skipped[UNRELATED].append(file)
    return None
