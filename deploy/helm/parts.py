"""Convert a kustomize directory's own objects and patches into data for chart templates."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

Document = dict[str, Any]

_IN_CONTAINERS = re.compile(
    r"/spec/template/spec/(?P<list>containers|initContainers|volumes|tolerations)/"
    r"(-|(?P<index>\d+)(/(?P<field>args|env|volumeMounts)(/-)?)?)"
)


def read(directory: Path) -> Iterator[Document]:
    """Yield a kustomization's objects and patches; generated ConfigMaps have no data.

    Raises ValueError for a patch that the templates cannot apply.
    """
    kustomization = yaml.safe_load((directory / "kustomization.yaml").read_text())
    for name in kustomization.get("resources", ()):
        if (directory / name).is_file():
            yield from filter(None, yaml.load_all((directory / name).read_text(), yaml.CSafeLoader))
    for each in kustomization.get("configMapGenerator", ()):
        if "behavior" not in each:
            metadata = {
                "name": each["name"],
                "namespace": each["namespace"],
                "labels": each["options"]["labels"],
            }
            yield {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
    for each in kustomization.get("patches", ()):
        patch = yaml.safe_load(each.get("patch") or (directory / each["path"]).read_text())
        if isinstance(patch, dict):
            yield {"target": "{kind}/{metadata[namespace]}/{metadata[name]}".format(**patch), "merge": patch}
        else:
            target = "{kind}/kube-system/{name}".format(**each["target"])
            yield {"target": target, "operations": list(_operations(patch, directory))}


def _operations(patch: list[Document], directory: Path) -> Iterator[Document]:
    for operation in patch:
        op, path, value = operation["op"], operation["path"], operation.get("value")
        if op == "test" or path.endswith("/image"):  # values name every image
            continue
        place = _IN_CONTAINERS.fullmatch(path)
        if place is None or op != ("remove" if place["index"] and not place["field"] else "add"):
            raise ValueError(f"{directory}: the chart cannot {op} {path}; teach templates/_patches.tpl that")
        yield {"op": op, **place.groupdict(), "items": [value] if path.endswith("-") else value}
