"""Decide which units of a folder are applied: Flux's and Argo CD's entry points, or else all of them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence, Set
from pathlib import Path
from typing import Final

from antctl.repository import deploying, digests, files, helm, kustomizations
from antctl.repository.checkout import Checkout, real
from antctl.repository.deploying import Deployer, Result
from antctl.repository.outputs import Output
from antctl.repository.units import Unit
from antctl.repository.unknowns import Unknown

Applied = dict[Path, Output]  # by folder

_UNDEPLOYED: Final = "name it as a further path (with --from) if you apply it, or leave it out with --exclude"


def holds_entry(unit: Unit) -> bool:
    return any(deploying.is_entry(each) for _, each in unit.output.manifests)


def deploy(checkout: Checkout, deployer: Deployer, units: Sequence[Unit]) -> Applied:
    """Deploy the entry points, except those that another one deploys. Return none if no path is local."""
    entries: dict[Path, list[Unit]] = {_folder(checkout, unit): [] for unit in units if holds_entry(unit)}
    for unit in units if entries else ():
        entries.get(_folder(checkout, unit), []).append(unit)
    results: dict[Path, Result] = {}

    paths = {unit.file: real(unit.file) for some in entries.values() for unit in some}
    deployed_by: defaultdict[Path, set[Path]] = defaultdict(set)  # the entry points that use each file

    def remaining(folder: Path) -> list[Unit]:
        return [unit for unit in entries[folder] if deployed_by[paths[unit.file]] <= {folder}]

    def visit(folder: Path) -> None:
        entries[folder] = remaining(folder)
        for file in results.pop(folder).output.files if folder in results else ():
            deployed_by[file].discard(folder)
        if any(map(holds_entry, entries[folder])):
            outputs = [unit.output for unit in entries[folder]]
            results[folder] = deployer.deploy(outputs, checkout.subject(folder))
            for file in results[folder].output.files:
                deployed_by[file].add(folder)

    for folder in _parents_first(checkout, deployer, entries):
        visit(folder)
    for folder in list(results):
        if len(remaining(folder)) < len(entries[folder]):
            visit(folder)
    if not any(each.is_local for each in results.values()):
        return {}
    return {
        folder: each.output.add(Output(files={real(unit.file) for unit in entries[folder]}))
        for folder, each in sorted(results.items())
    }


def _folder(checkout: Checkout, unit: Unit) -> Path:
    """Return a unit's folder. What `flux bootstrap` writes belongs to the cluster's folder above it."""
    folder = unit.file.parent
    return folder.parent if folder.name == "flux-system" and folder != checkout.folder else folder


def _parents_first(checkout: Checkout, deployer: Deployer, entries: dict[Path, list[Unit]]) -> list[Path]:
    """Sort folders by the number of others that deploy them or a folder above them. This saves builds."""
    claimants: defaultdict[Path | None, set[Path]] = defaultdict(set)
    for folder, units in entries.items():
        for _, path in deployer.claims(each for unit in units for each in unit.output.manifests):
            claimants[checkout.resolve(path)].add(folder)

    def count(folder: Path) -> int:
        return len(set[Path]().union(*(claimants[each] for each in (folder, *folder.parents))) - {folder})

    return sorted(entries, key=count)


def undeployed(checkout: Checkout, units: Iterable[Unit], used: Collection[Path]) -> Iterator[Unknown]:
    """Yield what is unknown about the units that no Flux or Argo CD object deploys."""
    for unit in (each for each in units if real(each.file) not in used):
        readable = files.without_encrypted(unit.output.manifests)
        yield from (each._replace(invalid=False) for each in unit.output.unknowns + readable.unknowns)
        if found := [each for _, each in readable.manifests if files.matters(each["kind"])]:
            path = unit.file.parent if unit.is_built else unit.file
            text = f"{checkout.shown(path)} has objects that no Flux or Argo CD object deploys"
            chart = [path] if unit.file.name == helm.CHART else []
            yield Unknown(
                checkout.subject(path), text, _UNDEPLOYED, digest=digests.of_objects(checkout, found, chart)
            )


def deploy_all(
    checkout: Checkout, deployer: Deployer, units: Sequence[Unit], unrelated: Sequence[Path]
) -> tuple[Applied, Output]:
    """Return the objects of the kustomizations and charts, and those of the other files.

    ``unrelated`` are the YAML files that hold no object.
    """
    plain = deployer.deploy([unit.output for unit in units if not unit.is_built], "").output
    built = {
        unit.file: deployer.deploy([unit.output], checkout.subject(unit.file.parent).removesuffix(".")).output
        for unit in units
        if unit.is_built
    }
    used = plain.files.union(
        *(each.files for each in built.values()),
        *(unit.output.files - {unit.file} for unit in units if unit.is_built),
    )
    # A chart that a HelmRelease, a kustomization or another chart uses is not also installed alone.
    built = {file: each for file, each in built.items() if file.name != helm.CHART or file not in used}
    charts = any(file.name == helm.CHART for file in built)
    candidates = (file for file in unrelated if charts and file not in used)
    values = {
        file: kustomizations.load_or_empty(file).keys()
        for file in candidates
        if checkout.subject(file)[0] != "."
    }
    for file, each in built.items():
        if file.name == helm.CHART:
            each.unknowns += _other_values(checkout, file.parent, values)
    return {file.parent: each for file, each in built.items()}, plain


def _other_values(checkout: Checkout, chart: Path, unrelated: Mapping[Path, Set[str]]) -> Iterator[Unknown]:
    """Yield an unknown if a chart may be installed with other values than its defaults.

    ``unrelated`` has the top-level keys of each file that could hold them.
    """
    defaults = kustomizations.load_or_empty(chart / "values.yaml")
    if found := [
        file
        for file, keys in unrelated.items()
        if "values" in checkout.subject(file) or chart in file.parents or not keys.isdisjoint(defaults)
    ]:
        text = (
            f"{checkout.shown(chart)} is a Helm chart that may be installed with {checkout.shown(found[0])}"
        )
        digest = digests.of_paths(checkout, [chart, *found])
        yield Unknown(checkout.subject(chart / helm.CHART), text, helm.REMEDY, digest=digest)
