"""Render a local Helm chart with ``helm template``, from a temporary copy."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from antctl.repository import digests, files, kustomizations, tools
from antctl.repository.checkout import Checkout, real
from antctl.repository.outputs import Output, items, mapping
from antctl.repository.sources import Source
from antctl.repository.tools import ToolError
from antctl.repository.unknowns import Unknown
from runtime import manifestfiles
from runtime.locations import FieldPath, Location
from runtime.manifestfiles import Document
from runtime.userfiles import UserFileError

CHART: Final = "Chart.yaml"
REMEDY: Final = "pipe `helm template` in, with - as a further path, and leave the chart out with --exclude"
_NO_NAMESPACE: Final = "antctl-release-namespace"
_TEMPLATE: Final = re.compile(r"^---\n# Source: [^/\n]*/(.*)\n", re.MULTILINE)
_READS_CLUSTER: Final = re.compile(
    r"\{\{[^}]*(\blookup\s|\.Capabilities\.APIVersions|\.Release\.Is(Upgrade|Install))"
)
_DEFINE: Final = re.compile(r'\{\{-?\s*define\s+"([^"]*)"')
_OWN_FOLDERS: Final = ("templates", "charts", "crds", "files", "ci", "tests")
_OWN_FILES: Final = re.compile(
    r"(Chart|values|requirements|artifacthub-\w+)\.(ya?ml|lock|schema\.json)|.*\.md"
)
_MAX_DEPTH: Final = 8


class Release(NamedTuple):
    """The arguments of ``helm template``. Later ``values`` win, and --set ``options`` win over them."""

    name: str = ""
    namespace: str = ""
    values: Sequence[Path | Document] = ()
    options: Sequence[str] = ()


def render(checkout: Checkout, chart: Path, release: Release) -> Output:
    """Return the objects of a chart's folder or archive, or an unknown."""
    shown = checkout.shown(chart)
    value_files = [each for each in release.values if isinstance(each, Path)]
    output = Output(files={chart, chart / CHART, *value_files})

    def unknown(text: str, invalid: bool = False) -> Unknown:
        values = [checkout.subject(each) if isinstance(each, Path) else each for each in release.values]
        arguments = (
            release.name,
            release.namespace,
            digests.of_values(values),
            without_images(release.options),
        )
        digest = digests.of_paths(checkout, [chart, *value_files], arguments)
        return Unknown(
            checkout.subject(chart / CHART if chart == checkout.folder else chart),
            f"{shown} is a Helm chart {text}",
            REMEDY,
            digest=digest,
            invalid=invalid,
        )

    try:
        content = (
            dict(_chart_files(checkout, chart, Path("chart"))) if chart.is_dir() else {Path("c.tgz"): chart}
        )
        output.files |= {each for name, each in content.items() if is_part(name.relative_to(name.parts[0]))}
        first, second = _template(chart, content, release)
        if [name for name, _ in first] != [name for name, _ in second]:
            raise ToolError("its objects differ each time")
    except (ToolError, UserFileError, OSError) as error:
        reason = "its dependencies are not in charts/" if "missing in charts/" in str(error) else error
        output.unknowns.append(unknown(f"that was not rendered: {reason}", "parse error" in str(error)))
        return output
    for (template, document), (_, again) in zip(first, second, strict=True):
        file = checkout.shown(chart / template) if chart.is_dir() else shown
        stable = _stable(document, again)
        if mapping(stable, "metadata").get("namespace") == "${RELEASE_NAMESPACE}":
            del stable["metadata"]["namespace"]
        output.manifests.append((Source(shown, partial(_first_line, file)), stable))
    if _reads_cluster(
        [each.read_text(errors="replace") for name, each in content.items() if "templates" in name.parts]
    ):
        output.unknowns.append(unknown("whose objects depend on the cluster"))
    return output


def is_part(path: Path) -> bool:
    """Return whether a path, relative to a chart's folder, is the chart's and not another manifest."""
    return not path.parts or path.parts[0] in _OWN_FOLDERS or bool(_OWN_FILES.fullmatch(str(path)))


def _reads_cluster(templates: Sequence[str]) -> bool:
    """Return whether a template of an object that matters asks the cluster, directly or through helpers."""
    parts: list[tuple[str, str]] = []
    for text, *named in map(_DEFINE.split, templates):
        parts += [("", text), *zip(named[::2], named[1::2], strict=True)]
    asking: set[tuple[str, str]] = set()
    found = {each for each in parts if _READS_CLUSTER.search(each[1])}
    while found:
        asking |= found
        calls = [f'"{name}"' for name, _ in found if name]
        found = {each for each in parts if any(call in each[1] for call in calls)} - asking
    return any(files.may_matter(text) for _, text in asking)


def without_images(options: Sequence[str]) -> list[str]:
    return [each for each in options if not re.match(r"--set[\w-]*=([^=]*\.)?(image|tag|digest)[.=]", each)]


def _first_line(file: str, _: FieldPath) -> Location:
    return Location(file, 1)


def _chart_files(checkout: Checkout, folder: Path, copy: Path, *above: Path) -> Iterator[tuple[Path, Path]]:
    """Yield the path in the copy and the original of each file, with local dependencies. Raises ToolError."""
    if not checkout.contains(folder) or folder in above or len(above) > _MAX_DEPTH:
        raise ToolError(f"{checkout.shown(folder)} is outside the repository, or includes itself")
    for file in checkout.walk(folder):
        if checkout.excludes(file):
            continue
        if not checkout.contains(file):
            raise ToolError(f"{checkout.shown(file)} leads out of the repository")
        if file.is_dir():
            yield from _chart_files(checkout, real(file), copy / file.relative_to(folder), folder, *above)
        elif file.is_file():
            yield copy / file.relative_to(folder), real(file)
    for each in map(mapping, items(kustomizations.load_or_empty(folder / CHART).get("dependencies"))):
        name, repository = Path(str(each.get("name"))).name, str(each.get("repository"))
        if repository.startswith("file://") and not any((folder / "charts").glob(f"{name}*")):
            yield from _chart_files(
                checkout, real(folder / repository[7:]), copy / "charts" / name, folder, *above
            )


def _template(chart: Path, content: dict[Path, Path], release: Release) -> list[list[tuple[str, Document]]]:
    """Return the template and the object of each document, from two runs. Raises ToolError."""
    if not shutil.which("helm"):
        raise ToolError("helm is not in PATH")
    name = release.name or str(kustomizations.load_or_empty(chart / CHART).get("name", "release")).lower()
    with tools.scratch() as scratch:
        for copy, file in content.items():
            (scratch / copy).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, scratch / copy)
        # Validation would download the schemas that a chart's schema refers to.
        command = [
            "helm",
            "template",
            "--skip-tests",
            "--skip-schema-validation",
            "--include-crds",
            *release.options,
        ]
        command.append(f"--namespace={release.namespace or _NO_NAMESPACE}")
        for index, values in enumerate(release.values):
            raw = (
                values.read_bytes() if isinstance(values, Path) else json.dumps(values, default=str).encode()
            )
            if files.CIPHERTEXT.encode() in raw:
                raise ToolError("its values are encrypted")
            (scratch / f"{index}.yaml").write_bytes(raw)
            command.append(f"--values={scratch}/{index}.yaml")
        command += ["--", name, str(scratch / ("chart" if chart.is_dir() else "c.tgz"))]
        runs = [_TEMPLATE.split(tools.run(command, scratch)) for _ in range(2)]
    return [
        [
            (template, each)
            for template, text in zip(parts[1::2], parts[2::2], strict=True)
            for each in manifestfiles.parse(text, template)
        ]
        for parts in runs
    ]


def _stable(value: Any, again: Any) -> Any:
    """Return a value with a variable in place of each part that differs between two runs."""
    if isinstance(value, dict) and isinstance(again, dict):
        return {name: _stable(each, again.get(name)) for name, each in value.items()}
    if isinstance(value, list) and isinstance(again, list) and len(value) == len(again):
        return list(map(_stable, value, again))
    if value != again:
        return "${RANDOM}"
    return value.replace(_NO_NAMESPACE, "${RELEASE_NAMESPACE}") if isinstance(value, str) else value
