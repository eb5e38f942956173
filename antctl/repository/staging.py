"""Choose the files of a temporary copy of a kustomization, in which kustomize finds nothing to download."""

from __future__ import annotations

import json
import os
import re
import shutil
from collections import defaultdict
from pathlib import Path
from typing import Any, Final

from antctl.repository import digests, files, helm, kustomizations
from antctl.repository.checkout import KUSTOMIZATIONS, Checkout, real
from antctl.repository.kustomizations import FOLDERS, PLUGINS, REMOTE, RESOURCES
from antctl.repository.outputs import Output, items, mapping
from antctl.repository.unknowns import Unknown
from runtime import userfiles
from runtime.manifestfiles import Document
from runtime.userfiles import UserFileError

_EDITED: Final = ("resources", "components", "patches", "namespace", "labels", "replicas")

_LISTING: Final = frozenset({"apiVersion", "kind", "metadata", *RESOURCES})


class Stage:
    """A kustomization and its inputs, without those that are remote, excluded or outside the repository.

    ``edits`` changes the kustomization as a deployer does: lists are appended, and other values are replaced.
    With ``checked``, each resource is parsed, to leave out what is unreadable. Raises UserFileError.
    """

    def __init__(self, checkout: Checkout, folder: Path, edits: Document, checked: bool = False) -> None:
        self.folder = folder
        self.output = Output()  # the unknowns and the files
        self.is_complete = True
        self._checkout, self._checked = checkout, checked
        self._copies: dict[Path, Path | Document] = {}
        self._decrypted: defaultdict[Path, list[str]] = defaultdict(list)  # by kustomization
        self._resources: set[Path] = set()
        self._omitted: list[tuple[Unknown, object]] = []
        self.top = self._add_kustomization(folder, edits)
        if self._omitted:
            # Kustomizations and patches change the omitted objects too. Resources do only by replacements.
            contents = [each for each in self._copies.values() if isinstance(each, dict)]
            copied = any(each.keys() & {"replacements", "vars", "transformers"} for each in contents)
            # A remote Flux object may also take values from a local ConfigMap or Secret.
            texts = {each: files.head(each).decode(errors="replace") for each in self._resources}
            plain = {each for each, text in texts.items() if not digests.HOLDS_VALUES.search(text)}
            shaping = self.output.files - (set() if copied else plain)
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
        if isinstance(self._copies.get(file), dict):  # a copy as a plain file is replaced
            return file
        if found and not self._checkout.contains(file):
            raise UserFileError(files.outside(self._checkout, file).text)
        self.output.files |= {real(file)} if found else set()
        content = kustomizations.load(file, self._checkout.shown(file)) if found else {}
        content = {
            name.lower() if str(name).lower() in _EDITED else name: each for name, each in content.items()
        }
        for field, value in edits.items():
            content[field] = items(content.get(field)) + value if isinstance(value, list) else value
        kept: Document = {}
        charts = []
        self._copies[file] = kept
        for field, value in content.items():
            if (name := str(field).lower()) in ("helmcharts", "helmchartinflationgenerator"):
                charts += items(value)
                continue
            entries = [each for item in items(value) for each in self._entry(file, name, item)]
            if isinstance(value, list) or entries:
                kept[field] = entries if isinstance(value, list) else entries[0]
        for chart in charts:
            kept["resources"] = items(kept.get("resources")) + self._chart(file, content, mapping(chart))
        if self._decrypted[file]:
            kept["resources"] = items(kept.get("resources")) + self._decrypted[file]
        if content or not found:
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
            is_checked = field in RESOURCES and self._checked
            self._copies.setdefault(path, self._readable(path) if is_checked else path)
        return True

    def _readable(self, file: Path) -> Document:
        """Return a List of those objects of a file that kustomize can read, and report the others."""
        read = files.read(self._checkout, file, listed=True)
        readable = files.without_encrypted(read.manifests)
        self.output.unknowns += read.unknowns
        self._omitted += ((each, "") for each in readable.unknowns)
        self.is_complete &= not (read.unknowns or readable.unknowns)
        return {"apiVersion": "v1", "kind": "List", "items": [each for _, each in readable.manifests]}

    def _add_plugin(self, file: Path, item: str) -> bool:
        """Add the inputs of a generator or transformer. Return False unless it is built into kustomize."""
        path = file.parent / item
        paths = [path] if os.path.isfile(path) else []
        if kustomization := kustomizations.file_in(path):
            used = kustomizations.inputs(kustomization, self._checkout.contains) | {kustomization}
            if any(
                kustomizations.load_or_empty(each).keys() - _LISTING
                for each in used
                if each.name in KUSTOMIZATIONS
            ):
                digest = digests.of_paths(self._checkout, [file.parent, *used])
                return self._omit(
                    file, item, "edits a plugin's configuration", digest, self._checkout.subject(real(path))
                )
            paths = sorted(used & self._resources)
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
        if all(str(each.get("kind")).lower() == "ksops" and "files" in each for each in configs):
            read = Output().add(*(files.read(self._checkout, each, listed=True) for each in inputs))
            if not read.unknowns:  # KSOPS only decrypts these files
                self._decrypted[file] += (self._generated(file, self._readable(each)) for each in inputs)
                return False
        subject = self._checkout.subject(Path(os.path.normpath(path)) if paths else file)
        digest = digests.of_paths(self._checkout, [file.parent])
        return self._omit(file, item if paths else "an inline entry", "needs a plugin", digest, subject)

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

    def _omit(self, file: Path, name: str, reason: str, more: object = "", subject: str = "") -> bool:
        """Report an input that is left out. Unless ``subject`` is set, that is its name without a version."""
        self.is_complete = False
        written = re.sub(r"(?<=://)[^/@]*@|(?<=[?&])(?!ref=|version=)[^&]*", "", name)  # without credentials
        subject = subject or written.partition("?")[0]
        if not self._checkout.excludes(subject):
            text = f"{self._checkout.shown(file)}: {written} {reason}"
            self._omitted.append((Unknown(subject, text, files.RENDER), [name, more]))
        return False
