"""Choose the files of a temporary copy of a kustomization, in which kustomize finds nothing to download."""

from __future__ import annotations

import json
import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Any

from antctl.repository import digests, files, helm, kustomizations
from antctl.repository.checkout import Checkout, real
from antctl.repository.kustomizations import FOLDERS, KUSTOMIZATIONS, PLUGINS, REMOTE, RESOURCES
from antctl.repository.outputs import Output, items, mapping
from antctl.repository.unknowns import Unknown
from runtime import userfiles
from runtime.manifestfiles import Document
from runtime.userfiles import UserFileError


class Stage:
    """A kustomization and its inputs, without those that are remote, excluded or outside the repository.

    ``edits`` changes the kustomization as a deployer does: lists are appended, and other values are replaced.
    With ``checked``, each resource is parsed, and a broken one is left out. Raises UserFileError.
    """

    def __init__(self, checkout: Checkout, folder: Path, edits: Document, checked: bool = False) -> None:
        self.folder = folder
        self.output = Output()  # the unknowns and the files
        self.is_complete = True
        self._checkout, self._checked = checkout, checked
        self._copies: dict[Path, Path | Document] = {}
        self._resources: set[Path] = set()
        self._omitted: list[tuple[Unknown, object]] = []
        self.top = self._add_kustomization(folder, edits)
        if self._omitted:
            # Kustomizations and patches change the omitted objects too. Resources do only by replacements.
            texts = [str(each) for each in self._copies.values() if isinstance(each, dict)]
            copied = any("'replacements'" in each or "'vars'" in each for each in texts)
            shaping = self.output.files - (set() if copied else self._resources)
            digest = digests.of_files(checkout, shaping, digests.of_values(edits))
            self.output.unknowns += (
                each._replace(digest=digests.of_values([digest, each.digest, more]))
                for each, more in self._omitted
            )

    def write(self, scratch: Path, **more: Any) -> Path:
        """Create the copy below ``scratch``, with ``more`` in its kustomization, and return its folder."""
        for path, content in self._copies.items():
            copy = scratch / path.relative_to(path.anchor)
            copy.parent.mkdir(parents=True, exist_ok=True)
            if isinstance(content, Path):
                shutil.copyfile(content, copy)
            else:
                content = content | more if path == self.top else content
                copy.write_bytes(json.dumps(content, default=str, ensure_ascii=False).encode())
        return scratch / self.folder.relative_to(self.folder.anchor)

    def _add_kustomization(self, folder: Path, edits: Document) -> Path:
        found = kustomizations.file_in(folder)
        file = found or folder / KUSTOMIZATIONS[0]
        if file in self._copies:
            return file
        if found and not self._checkout.contains(file):
            raise UserFileError(files.outside(self._checkout, file).text)
        self.output.files |= {real(file)} if found else set()
        content = kustomizations.load(file, self._checkout.shown(file)) if found else {}
        for field, value in edits.items():
            content[field] = items(content.get(field)) + value if isinstance(value, list) else value
        kept: Document = {}
        self._copies[file] = kept
        for field, value in content.items():
            if (name := str(field).lower()) in ("helmcharts", "helmchartinflationgenerator"):
                continue
            entries = [each for item in items(value) for each in self._entry(file, name, item)]
            if isinstance(value, list) or entries:
                kept[field] = entries if isinstance(value, list) else entries[0]
        for chart in items(content.get("helmCharts")) + items(content.get("helmChartInflationGenerator")):
            kept["resources"] = items(kept.get("resources")) + self._chart(file, content, mapping(chart))
        if content or not found:
            kept.setdefault("buildMetadata", [])
            kept["metadata"] = kept.get("metadata") or {"name": "staged"}  # kustomize rejects an empty one
        return file

    def _entry(self, file: Path, field: str, item: Any) -> list[Any]:
        """Add the inputs of one item of a field, and return what stands for it in the copy."""
        if field in RESOURCES and isinstance(item, dict) and "kind" in item:
            return [self._generated(file, item)]
        names = list(kustomizations.names(item, field))
        if not all([self._add(file, field, name) for name in names]):  # noqa: C419
            return []
        if field in PLUGINS and isinstance(item, str) and not self._add_plugin(file, item):
            return []
        if field in FOLDERS and names == [item] and os.path.isdir(file.parent / item):
            return [f"./{os.path.relpath(real(file.parent / item), file.parent)}"]
        return [item]

    def _add(self, file: Path, field: str, name: str) -> bool:
        """Add one file or folder. Return False if it is left out."""
        checkout, path = self._checkout, Path(os.path.normpath(file.parent / name))
        if REMOTE.match(name):
            return self._omit(file, name, "is remote, and antctl downloads nothing")
        if checkout.excludes(path):
            self.is_complete = False
            return False
        if os.path.isabs(name) or not checkout.contains(path):
            return self._omit(file, name, "is outside the repository")
        if field in FOLDERS and kustomizations.file_in(path):
            self._add_kustomization(real(path), {})
        elif os.path.isfile(path):
            self.output.files.add(real(path))
            if field in RESOURCES:
                self._resources.add(real(path))
                if self._checked and (unknowns := files.read(checkout, path, listed=True).unknowns):
                    self.output.unknowns += unknowns
                    self.is_complete = False
                    return False
            self._copies.setdefault(path, path)
        return True

    def _add_plugin(self, file: Path, item: str) -> bool:
        """Add the inputs of a generator or transformer. Return False unless it is built into kustomize."""
        path = file.parent / item
        paths = [path] if os.path.isfile(path) else []
        if kustomization := kustomizations.file_in(path):
            paths = sorted(kustomizations.inputs(kustomization) & self._resources)
        texts = [userfiles.read(each) for each in paths] or [item]
        configs = [
            each for text in texts for each in userfiles.documents(text, item) if isinstance(each, dict)
        ]
        names = [name for each in configs for name in kustomizations.names(each)]
        if all(
            each.get("apiVersion") == "builtin" and "Helm" not in str(each.get("kind")) for each in configs
        ):
            return all([self._add(file, "path", name) for name in names])  # noqa: C419
        inputs = [real(each) for name in names if self._checkout.contains(each := file.parent / name)]
        self.output.files.update(filter(os.path.isfile, inputs))
        if all(str(each.get("kind")).lower() == "ksops" for each in configs):
            with suppress(UserFileError):
                read = Output().add(*(files.read(self._checkout, each) for each in inputs))
                secrets = files.without_encrypted(read.manifests)
                if not (
                    read.unknowns
                    or secrets.unknowns
                    or any(files.matters(each["kind"]) for _, each in secrets.manifests)
                ):
                    self.is_complete = False
                    return False
        digest = digests.of_paths(self._checkout, [file.parent])
        return self._omit(file, item if paths else "an inline plugin", "needs a plugin of kustomize", digest)

    def _chart(self, file: Path, content: Document, chart: Document) -> list[str]:
        """Render a local chart of ``helmCharts``, and return the name of its output."""
        name = str(chart.get("name") or chart.get("chartName"))
        folder = file.parent / str(mapping(content, "helmGlobals").get("chartHome", "charts")) / name
        names = [
            str(each) for key in ("valuesFile", "additionalValuesFiles") for each in items(chart.get(key))
        ]
        if not all([self._add(file, "path", each) for each in names]):  # noqa: C419
            return []
        is_local = self._checkout.contains(folder) and os.path.isfile(folder / helm.CHART)
        if (
            not is_local
            or chart.get("valuesMerge", "override") != "override"
            or (chart.get("repo") and chart.get("version"))
        ):
            self._omit(
                file, name, "is a remote Helm chart", is_local and digests.of_paths(self._checkout, [folder])
            )
            return []
        if self._checkout.excludes(real(folder)):
            return []
        values: list[Path | Document] = [real(file.parent / each) for each in names]
        values.insert(int("valuesFile" in chart), mapping(chart, "valuesInline"))
        namespace = str(chart.get("namespace") or content.get("namespace") or "")
        release = helm.Release(str(chart.get("releaseName") or "release-name"), namespace, values)
        rendered = helm.render(self._checkout, real(folder), release)
        self.output.files |= set(filter(os.path.isfile, rendered.files))
        self._omitted += ((each, "") for each in rendered.unknowns)
        self.is_complete &= not rendered.unknowns
        return [self._generated(file, each) for _, each in rendered.manifests]

    def _generated(self, file: Path, document: Document) -> str:
        name = f".generated-{len(self._copies)}.json"
        self._copies[file.parent / name] = document
        return name

    def _omit(self, file: Path, name: str, reason: str, more: object = "") -> bool:
        self.is_complete = False
        subject = f"{self._checkout.subject(file)}/{name.partition('?')[0]}"
        if not self._checkout.excludes(subject):
            text = f"{self._checkout.shown(file)}: {name} {reason}"
            remedy = "copy it into the repository, or leave it out with --exclude KUSTOMIZATION_FILE"
            self._omitted.append((Unknown(subject, text, remedy), [name, more]))
        return False
