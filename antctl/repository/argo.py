"""Follow Argo CD's Applications and ApplicationSets to their paths in this repository."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final

from antctl.repository import deployers, files, helm, kustomizations, kustomize
from antctl.repository.checkout import Checkout, real
from antctl.repository.deployers import Deployment
from antctl.repository.outputs import Output, items, mapping, merged
from runtime import manifestfiles
from runtime.manifestfiles import Document

_THIS_CLUSTER: Final = ("", "in-cluster", "https://kubernetes.default.svc")
_MAX_CHOICES: Final = 8
_PINNED: Final = re.compile(r"[0-9a-f]{7,40}|(.*[-/])?v?\d+\.[\dx].*|v\d+|refs/tags/.*|.*[*<>=^~].*")
_PARAMETER: Final = re.compile(r"\{\{-?\s*(?:index\s+\.(\S+)\s+(\d+)|\.?([\w.-]+?)(?:\[(\d+)\])?)\s*-?\}\}")


class _UnsupportedError(Exception):
    """The text continues a sentence that starts with the object."""


def follow_application(deployment: Deployment) -> None:
    spec, destination = deployment.spec, mapping(deployment.spec, "destination")
    cluster = str(destination.get("name") or destination.get("server") or "").rstrip("/")
    deployment.variant = "" if cluster in _THIS_CLUSTER else f"@{cluster}"
    namespace = str(destination.get("namespace") or "")
    reason, local = (
        "" if _sources(spec) else "has no source that antctl can read",
        [spec.get("sourceHydrator")],
    )
    for source in _sources(spec):
        try:
            if "path" in source or "chart" in source or "ref" not in source:
                output = _read_source(deployment, source, namespace)
                output.manifests = [each for each in output.manifests if not _is_skipped(each[1])]
                deployment.add(output, namespace)
        except _UnsupportedError as error:
            reason = str(error)
            options = mapping(source, "helm")
            names = [
                *items(options.get("valueFiles")),
                *(mapping(each).get("path") for each in items(options.get("fileParameters"))),
            ]
            local += [
                {"path": "path" in source and os.path.normpath(str(source["path"] or "."))},
                names,
                [{"path": f"{source.get('path')}/{each}"} for each in names],
            ]
        except FileNotFoundError as error:
            deployment.give_up(f"deploys {error}, which is not in this repository", invalid=True)
    if reason:
        deployment.give_up(reason, local=local)
    if namespace and (labels := mapping(spec, "syncPolicy", "managedNamespaceMetadata", "labels")):
        created = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace, "labels": labels}}
        deployment.output.manifests.append((deployment.source, created))


def follow_set(deployment: Deployment) -> None:
    """Generate the Applications of an ApplicationSet."""
    spec = deployment.spec
    head = {"apiVersion": deployment.document["apiVersion"], "kind": "Application"}
    template = merged({"metadata": {"namespace": deployment.namespace}}, mapping(spec, "template"))
    try:
        if "templatePatch" in spec:
            raise _UnsupportedError("has a templatePatch, which antctl cannot render")
        deployment.output.manifests += [
            (deployment.source, _filled(template, parameters) | head)
            for generator in items(spec.get("generators"))
            for parameters in _generate(deployment, mapping(generator))
        ]
    except _UnsupportedError as error:
        deployment.give_up(str(error), local=spec)


def claims(deployment: Deployment) -> Iterator[tuple[str, str]]:
    """Yield each URL and path that an object reads from git."""
    found = _sources(deployment.spec)
    urls = {f"${each.get('ref')}": str(each.get("repoURL")) for each in found}
    for source in found:
        yield str(source.get("repoURL")), str(source.get("path") or ".")
        for name in items(mapping(source, "helm").get("valueFiles")):
            ref, _, path = str(name).partition("/")
            yield from [(urls[ref], path)] if ref in urls else []
    generators = map(mapping, items(deployment.spec.get("generators")))
    for git in (mapping(each, "git") for one in generators for each in _combined(one) or [one]):
        yield from ((str(git.get("repoURL")), _fixed_part(each)) for each in items(git.get("directories")))


def _is_skipped(document: Document) -> bool:
    return mapping(document, "metadata", "annotations").get("argocd.argoproj.io/hook") == "Skip"


def _sources(spec: Document) -> list[Document]:
    return list(map(mapping, items(spec.get("sources") or spec.get("source"))))


def _fixed_part(directory: Any) -> str:
    return re.split(r"[^/]*[*?\[]", str(mapping(directory).get("path")))[0]


def _require_local(deployment: Deployment, source: Document, path: str) -> None:
    revision = str(source.get("targetRevision") or source.get("revision") or "")
    if "chart" in source:
        raise _UnsupportedError("installs a chart that is not in this checkout")
    if _PINNED.fullmatch(revision):
        raise _UnsupportedError(f"deploys the revision {revision}, which is not this checkout")
    if "${" in path or not deployment.checkout.is_source(str(source.get("repoURL")), path):
        raise _UnsupportedError(f"deploys {path} from a repository that is not this checkout")


def _read_source(deployment: Deployment, source: Document, namespace: str) -> Output:
    checkout, path = deployment.checkout, str(source.get("path") or ".")
    _require_local(deployment, source, path)
    deployment.use_branch(str(source.get("targetRevision") or ""))
    folder = checkout.resolve(path)
    if folder is None or not folder.is_dir():
        raise FileNotFoundError(path)
    for name in (".argocd-source.yaml", f".argocd-source-{deployment.name}.yaml"):
        if checkout.contains(folder / name):
            source = merged(source, kustomizations.load_or_empty(folder / name))
    if "plugin" in source:
        deployment.output.files.update(checkout.walk(folder))
        raise _UnsupportedError("is rendered by a plugin")
    is_kustomization = "kustomize" in source or ("helm" not in source and kustomize.file_in(folder))
    if "directory" not in source and not is_kustomization and (folder / helm.CHART).is_file():
        deployment.output.files.add(folder / helm.CHART)
        return deployment.build(
            helm.render, folder, _release(deployment, folder, mapping(source, "helm"), namespace)
        )
    if kustomize.file_in(folder) and not mapping(source, "directory").get("recurse"):
        return deployment.build(kustomize.render, folder, _edits(mapping(source, "kustomize")))
    return deployment.build(_read_directory, folder, mapping(source, "directory"))


def _edits(options: Document) -> Document:
    names = "namePrefix", "nameSuffix", "namespace", "patches", "components", "commonAnnotations"
    edits = {name: options[name] for name in names if options.get(name)}
    if replicas := list(map(mapping, items(options.get("replicas")))):
        edits["replicas"] = [
            each | {"count": int(count) if (count := str(each.get("count"))).isdecimal() else count}
            for each in replicas
        ]
    if labels := options.get("commonLabels"):
        selectors, templates = (
            not options.get("labelWithoutSelector"),
            bool(options.get("labelIncludeTemplates")),
        )
        edits["labels"] = [{"pairs": labels, "includeSelectors": selectors, "includeTemplates": templates}]
    return edits


def _release(deployment: Deployment, chart: Path, options: Document, namespace: str) -> helm.Release:
    if options.get("fileParameters") or "$ARGOCD_" in str(options).replace("{", ""):
        raise _UnsupportedError("has Helm parameters that antctl cannot render")
    refs = {f"${each.get('ref')}": each for each in _sources(deployment.spec)}
    values: list[Path | Document] = []
    for name in map(str, items(options.get("valueFiles"))):
        ref, _, path = name.partition("/")
        if ref in refs:
            _require_local(deployment, refs[ref], path)
        elif "://" in name or "*" in name:
            raise _UnsupportedError(f"takes values from {name}, which antctl cannot read")
        elif ref:
            path = os.path.relpath(chart / name, deployment.checkout.root)
        if file := deployment.checkout.resolve(path):
            values.append(file)
        elif not options.get("ignoreMissingValueFiles"):
            raise FileNotFoundError(name)
    values.append(mapping(options.get("valuesObject") or deployers.parsed(options.get("values"))))
    parameters = [
        f"--set{'-string' if each.get('forceString') else ''}={each.get('name')}="
        + (
            text
            if (text := deployers.as_text(each.get("value"))).startswith("{")
            else re.sub(r"(?<!\\),", r"\\,", text)
        )
        for each in map(mapping, items(options.get("parameters")))
    ]
    name = str(options.get("releaseName") or deployment.name)
    return helm.Release(name, str(options.get("namespace") or namespace), values, parameters)


def _read_directory(checkout: Checkout, folder: Path, options: Document) -> Output:
    output = Output()
    for file in checkout.walk(folder, strict=True) if options.get("recurse") else sorted(folder.iterdir()):
        name = str(file.relative_to(folder))
        if (
            file.suffix not in (*manifestfiles.ENDINGS, ".jsonnet")
            or file.is_dir()
            or file.is_fifo()
            or checkout.excludes(file)
        ):
            continue
        output.files.add(real(file))
        if not _matches(name, str(options.get("include") or "*")) or _matches(
            name, str(options.get("exclude") or "")
        ):
            continue
        if not checkout.contains(file):
            output.unknowns.append(files.outside(checkout, file))
        elif file.suffix == ".jsonnet":
            output.unknowns.append(files.unrendered(checkout, file, "Jsonnet", options))
        elif b"+argocd:skip-file-rendering" not in files.head(file):
            output.add(files.read(checkout, file))
    return output


def _matches(name: str, pattern: str) -> bool:
    """Match a pattern that may have {a,b} alternatives."""
    if pattern.count("{") > _MAX_CHOICES:
        raise _UnsupportedError(f"has a pattern with more than {_MAX_CHOICES} choices")
    if choice := re.fullmatch(r"(.*)\{([^{}]*)\}(.*)", pattern):
        return any(_matches(name, choice[1] + each + choice[3]) for each in choice[2].split(","))
    return fnmatchcase(name, pattern)


def _combined(generator: Document) -> list[Document]:
    """Return the generators of a matrix."""
    matrix = mapping(generator, "matrix")
    return list(map(mapping, items(matrix["generators"]))) if matrix.keys() == {"generators"} else []


def _generate(deployment: Deployment, generator: Document) -> Iterator[Document]:
    """Yield the parameters of each Application."""
    listed, git = mapping(generator, "list"), mapping(generator, "git")
    if len(generator) == 1 and listed.keys() == {"elements"}:
        yield from map(mapping, items(listed["elements"]))
        return
    if len(generator) == 1 and len(pair := _combined(generator)) == 2:
        for first in _generate(deployment, pair[0]):  # whose values win, and the second may use them
            second = _filled(pair[1], first) if "values" not in mapping(pair[1], "git") else pair[1]
            yield from (merged(each, first) for each in _generate(deployment, second))
        return
    if (
        len(generator) > 1
        or "directories" not in git
        or git.keys() & {"template", "files", "pathParamPrefix"}
    ):
        raise _UnsupportedError(
            "has a generator other than a plain list, git directories or a matrix of them"
        )
    included: set[str] = set()
    excluded: set[str] = set()
    for each in map(mapping, items(git["directories"])):
        _require_local(deployment, git, _fixed_part(each))
        found = glob.glob(str(each.get("path")).lstrip("/"), root_dir=deployment.checkout.root)
        (excluded if each.get("exclude") else included).update(map(os.path.normpath, found))
    deployment.is_local = True
    for path in sorted(included - excluded):
        if (folder := deployment.checkout.resolve(path)) and folder.is_dir():
            name = os.path.basename(path)
            normalized = re.sub(r"[^a-z0-9.-]", "-", name.lower()).strip("-.")
            parameters = {
                "path": path,
                "path.path": path,
                "path.basename": name,
                "path.basenameNormalized": normalized,
            }
            for index, step in enumerate(path.split("/")):
                parameters |= {f"path.{index}": step, f"path.segments.{index}": step}
            yield parameters | {"values": _filled(mapping(git, "values"), parameters)}


def _filled(value: Any, parameters: Document) -> Any:
    """Replace plain parameters such as {{path}} and {{ .path.basename }}."""

    def look_up(match: re.Match[str]) -> str:
        name = ".".join(filter(None, match.groups()))
        *parents, last = name.split(".")
        found = parameters.get(name, mapping(parameters, *parents).get(last))
        return match[0] if found is None else deployers.as_text(found)

    if isinstance(value, dict):
        return {_filled(name, parameters): _filled(each, parameters) for name, each in value.items()}
    if isinstance(value, list):
        return [_filled(each, parameters) for each in value]
    if isinstance(value, str) and "{{" in (value := _PARAMETER.sub(look_up, value)):
        raise _UnsupportedError("has a template that needs more than plain parameters")
    return value
