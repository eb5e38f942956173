"""Follow Flux's Kustomizations and HelmReleases to their paths in this repository."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from antctl.repository import deployers, files, helm, kustomize
from antctl.repository.checkout import Checkout
from antctl.repository.deployers import Deployment, Reference
from antctl.repository.outputs import Output, items, mapping
from antctl.repository.sources import Source
from antctl.repository.variables import Variables
from runtime.manifestfiles import Document

_Rules = list[tuple[Path, str]]  # patterns, each with the folder that it is relative to

_IGNORED: Final = ".git*\n.circleci\n.travis.yml\n.drone.yml\n.goreleaser.yml\n.sops.yaml\n.flux.yaml"
_COPY_FROM: Final = re.compile(r"@([^/]+)/((?:[^*?\[{]*/)?)\*\*")


def follow_kustomization(deployment: Deployment) -> None:
    spec = deployment.spec
    target, path = deployment.target(spec.get("sourceRef")), str(spec.get("path") or ".")
    variable_sources = [
        deployment.target(each) for each in items(mapping(spec, "postBuild").get("substituteFrom"))
    ]
    _set_cluster(deployment)
    folder = _local_path(deployment, target, path)
    if folder is None or not folder.is_dir():
        targets = [*_source_chain(deployment, target), *variable_sources]
        if deployment.is_local:
            deployment.give_up(
                f"deploys {path}, which is no folder of this repository", targets, invalid=True
            )
        else:
            reason = f"deploys {path} from {target[0]} {target[2]}, which is not this checkout"
            written = os.path.normpath(path) if target[0] == "GitRepository" else path.removesuffix(".")
            deployment.give_up(reason, targets, local={"path": written})
        return
    edits = {name: spec[name] for name in ("namePrefix", "nameSuffix") if spec.get(name)}
    edits |= {"namespace": spec["targetNamespace"]} if spec.get("targetNamespace") else {}
    edits |= {"patches": patches} if (patches := _patches(spec)) else {}
    if components := [
        each
        for each in items(spec.get("components"))
        if not spec.get("ignoreMissingComponents") or os.path.exists(folder / str(each))
    ]:
        edits["components"] = components
    ignored = str(mapping(deployment.find(target), "spec").get("ignore") or "")
    deployment.variables = _variables(deployment, variable_sources)
    deployment.add(deployment.build(_build, folder, edits, ignored), common=mapping(spec, "commonMetadata"))


def follow_release(deployment: Deployment) -> None:
    spec, chart = deployment.spec, mapping(deployment.spec, "chart", "spec")
    target, path = deployment.target(spec.get("chartRef") or chart.get("sourceRef")), str(chart.get("chart"))
    value_sources = items(spec.get("valuesFrom"))
    targets = [*_source_chain(deployment, target), *map(deployment.target, value_sources)]
    _set_cluster(deployment)
    folder = _local_path(deployment, target, path) if chart else None
    if folder is None:
        is_git = target[0] not in ("HelmRepository", "OCIRepository")
        local = [{"path": each} for each in (path, *items(chart.get("valuesFiles")))] if is_git else None
        deployment.give_up("installs a chart that is not in this checkout", targets, local=local)
        return
    value_files = [deployment.checkout.resolve(str(each)) for each in items(chart.get("valuesFiles"))]
    values: list[Path | Document] = list(filter(None, value_files))
    # These files replace the chart's own values, whereas `helm template` adds to them.
    known = not value_files or (all(value_files) and folder / "values.yaml" in value_files)
    options = []
    for each in map(mapping, value_sources):
        found = deployment.find(deployment.target(each))
        text = deployers.data(found).get(each.get("valuesKey") or "values.yaml") if found else None
        if text is None or files.CIPHERTEXT in text:
            known = False
        elif each.get("targetPath"):
            options.append(f"--set={each['targetPath']}={text}")
        else:
            values.append(mapping(deployers.parsed(text)))
    if not known:
        deployment.output.files.add(folder / helm.CHART)
        local = [{"path": each} for each in (f"{path}/*", *items(chart.get("valuesFiles")))]
        deployment.give_up("has values that are encrypted, or cannot be found", targets, local=local)
        return
    namespace = str(spec.get("targetNamespace") or "")
    name = str(spec.get("releaseName") or "-".join(filter(None, (namespace, deployment.name))))
    release = helm.Release(
        name, namespace or deployment.namespace, [*values, mapping(spec, "values")], options
    )
    patches = [
        each
        for renderer in items(spec.get("postRenderers"))
        for each in _patches(mapping(renderer, "kustomize"))
    ]
    output = deployment.build(_render, folder, release, patches)
    deployment.add(output, release.namespace, mapping(spec, "commonMetadata"))


def claims(deployment: Deployment) -> Iterator[tuple[str, str]]:
    """Yield the URL and path that an object deploys from git. The URL is empty if it is not known."""
    spec = mapping(deployment.spec, "chart", "spec") or deployment.spec
    target = deployment.target(spec.get("sourceRef"))
    target, path = _original(deployment, target, str(spec.get("path") or spec.get("chart") or "."))
    if target[0] == "GitRepository":
        yield str(mapping(deployment.find(target), "spec").get("url") or ""), path


def _set_cluster(deployment: Deployment) -> None:
    if config := mapping(deployment.spec, "kubeConfig"):
        deployment.variant = f"@{mapping(config.get('secretRef') or config.get('configMapRef')).get('name')}"


def _patches(spec: Document) -> list[object]:
    return [
        *items(spec.get("patches")),
        *({"patch": json.dumps(each)} for each in items(spec.get("patchesStrategicMerge"))),
        *(
            each | {"patch": json.dumps(each.get("patch"))}
            for each in map(mapping, items(spec.get("patchesJson6902")))
        ),
    ]


def _source_chain(deployment: Deployment, target: Reference) -> list[Reference]:
    """Return a source, and the sources from which it is made."""
    if target[0] == "ExternalArtifact":
        generators = "ArtifactGenerator", target[1], ""
        inner = [
            each
            for found in deployment.candidates(generators)
            for each in items(mapping(found, "spec").get("sources"))
        ]
        return [generators, *(deployment.target(each, target[1]) for each in inner)]
    inner = items(mapping(deployment.find(target), "spec").get("sourceRef"))
    return [target, *(deployment.target(each, target[1]) for each in inner)]


def _original(deployment: Deployment, target: Reference, path: str) -> tuple[Reference, str]:
    """Translate a path in an ArtifactGenerator's output, if that copies folders and keeps their layout."""
    if target[0] != "ExternalArtifact":
        return target, path
    for generator in deployment.candidates(("ArtifactGenerator", target[1], "")):
        spec = mapping(generator, "spec")
        aliases = {str(each.get("alias")): each for each in map(mapping, items(spec.get("sources")))}
        artifacts = [
            each for each in map(mapping, items(spec.get("artifacts"))) if each.get("name") == target[2]
        ]
        origins: set[tuple[str, str] | None] = set()
        is_copied = False
        for copy in (mapping(each) for artifact in artifacts for each in items(artifact.get("copy"))):
            origin, to = (
                _COPY_FROM.fullmatch(str(copy.get("from"))),
                str(copy.get("to")).removeprefix("@artifact/"),
            )
            is_plain = origin and origin[2].endswith(to) and copy.keys() == {"from", "to"}
            origins.add((origin[1], origin[2].removesuffix(to)) if origin and is_plain else None)
            is_copied |= f"{os.path.normpath(path)}/".startswith(to)
        if len(origins) == 1 and is_copied and (only := origins.pop()):
            return deployment.target(aliases.get(only[0]), target[1]), only[1] + path
    return target, path


def _local_path(deployment: Deployment, target: Reference, path: str) -> Path | None:
    """Return where a path of a source is in this checkout, if that is the source and has the path."""
    target, path = _original(deployment, target, path)
    candidates = [mapping(each, "spec") for each in deployment.candidates(target)] or [{}]
    for spec in candidates:
        ref = mapping(spec, "ref")
        is_pinned = ref.keys() & {"tag", "semver", "commit"} or not str(
            ref.get("name", "refs/heads/")
        ).startswith("refs/heads/")
        if target[0] != "GitRepository" or is_pinned or spec.get("include") or "${" in path:
            return None
        if not deployment.checkout.is_source(str(spec.get("url") or ""), path, target[2] == "flux-system"):
            return None
    deployment.use_branch(str(ref.get("name") or ref.get("branch") or ""))
    return deployment.checkout.resolve(path)


def _variables(deployment: Deployment, targets: list[Reference]) -> Variables:
    values: dict[str, str] = {}
    missing, secrets = [], set[str]()
    for target in targets:
        if found := deployment.find(target):
            data = deployers.data(found)
            values |= {name: each.replace("\n", "") for name, each in data.items()}
            secrets.update(data if found["kind"] == "Secret" else ())
        else:
            missing.append(deployment.candidates(target))
    inline = mapping(deployment.spec, "postBuild", "substitute")
    values |= {str(name): deployers.as_text(each) for name, each in inline.items()}
    if candidates := [each for found in missing for each in found]:
        return Variables(values, deployers.digest_of(candidates), frozenset(secrets))
    return Variables(values, None if values and not missing else "", frozenset(secrets))


def _build(checkout: Checkout, folder: Path, edits: Document, ignored: str) -> Output:
    """Build a folder. For one without a kustomization, Flux generates one that lists all manifests."""
    if kustomize.file_in(folder):
        return kustomize.render(checkout, folder, edits)
    rules = [] if ignored else [(checkout.root, line) for line in _IGNORED.splitlines()]
    last = [(checkout.root, line) for line in ignored.splitlines()]  # which override .sourceignore
    for parent in reversed(folder.parents):
        rules += _ignore_rules(checkout, parent) if parent.is_relative_to(checkout.root) else []
    listed = [f"./{each.relative_to(folder)}" for each in _manifests(checkout, folder, rules, last)]
    output = kustomize.render(checkout, folder, edits | {"resources": listed})
    return output.add(
        Output(files={each for each in checkout.walk(folder) if _is_ignored(each, rules + last)})
    )


def _manifests(checkout: Checkout, folder: Path, rules: _Rules, last: _Rules) -> Iterator[Path]:
    rules = rules + _ignore_rules(checkout, folder)
    for entry in sorted(folder.iterdir()):
        if entry.is_dir() and not kustomize.file_in(entry):
            if not entry.is_symlink() and entry.name != ".git":
                yield from _manifests(checkout, entry, rules, last)
        elif entry.is_dir():
            yield from [] if _is_ignored(kustomize.file_in(entry) or entry, rules + last) else [entry]
        elif (
            entry.suffix in (".yaml", ".yml") and not entry.is_fifo() and not _is_ignored(entry, rules + last)
        ):
            output = files.read(checkout, entry) if checkout.contains(entry) else None
            if output is None or output.manifests or output.unknowns:
                yield entry


def _ignore_rules(checkout: Checkout, folder: Path) -> _Rules:
    text = files.head(file) if checkout.contains(file := folder / ".sourceignore") else b""
    return [(folder, line) for line in text.decode(errors="replace").splitlines()]


def _is_ignored(file: Path, rules: _Rules) -> bool:
    """Match a file with the lines of .sourceignore files, of which the last match decides."""
    for folder, line in reversed(rules):
        pattern = re.sub(r"(\*\*/)+", "**/", line.strip().removeprefix("!")).rstrip("/")
        steps = pattern.lstrip("/").split("/") if "/" in pattern else ["**", pattern]
        parts = file.relative_to(folder).parts[: -1 if line.strip().endswith("/") else None]
        if pattern and not line.startswith("#") and _starts_with(parts, steps):
            return not line.startswith("!")
    return False


def _starts_with(parts: tuple[str, ...], steps: list[str]) -> bool:
    if not steps or not parts:
        return not steps
    if steps[0] == "**":
        return _starts_with(parts, steps[1:]) or _starts_with(parts[1:], steps)
    return fnmatchcase(parts[0], steps[0]) and _starts_with(parts[1:], steps[1:])


def _render(checkout: Checkout, chart: Path, release: helm.Release, patches: list[object]) -> Output:
    """Render a chart, and apply the patches of a HelmRelease's post renderers."""
    output = helm.render(checkout, chart, release)
    if patches and output.manifests:
        resources = [each for _, each in output.manifests]
        patched = kustomize.render(
            checkout, chart / ".post-renderers", {"resources": resources, "patches": patches}
        )
        first = output.manifests[0][0]
        origins = {deployers.reference(each): source for source, each in output.manifests}
        output.manifests = [
            (Source(first, origins.get(deployers.reference(each), first).locate), each)
            for _, each in patched.manifests
        ]
        output.unknowns += patched.unknowns
    return output
