"""Render the manifests: one file for each CRD, one for the ClusterRoles, and a kustomization."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from openapi.definitions import DEFINITIONS, multicluster
from openapi.definitions.roles import roles

HEADER = "# Written by python -m openapi.generate from openapi/definitions/: edit it there.\n"
ROLES = "clusterroles.yaml"


class _Plain(yaml.SafeDumper):
    """A YAML dumper that never emits anchors or aliases."""

    def ignore_aliases(self, data: Any) -> bool:
        return True


def files() -> Iterator[tuple[str, str]]:
    """(file name, content) of everything in openapi/crds/ that is generated."""
    names = []
    for definition in DEFINITIONS:
        names.append(f"{definition.plural}.yaml")
        yield names[-1], _text(definition.manifest())
    yield ROLES, _text(*roles())
    yield _kustomization([*sorted(names), ROLES])


def multicluster_files() -> Iterator[tuple[str, str]]:
    """(relative path, content) of everything in openapi/multicluster/."""
    for directory, definitions in multicluster.DEFINITIONS.items():
        texts = {f"{each.plural}.yaml": _text(each.manifest()) for each in definitions}
        for name, text in (*texts.items(), _kustomization(sorted(texts))):
            yield f"{directory}/{name}", text


def _kustomization(resources: list[str]) -> tuple[str, str]:
    header = {"apiVersion": "kustomize.config.k8s.io/v1beta1", "kind": "Kustomization"}
    return "kustomization.yaml", _text({**header, "resources": resources})


def write(directory: Path, contents: Iterator[tuple[str, str]] | None = None) -> list[Path]:
    """Write ``contents``, by default `files`, to ``directory`` and return the paths."""
    written = []
    for name, text in contents or files():
        written.append(directory / name)
        written[-1].parent.mkdir(parents=True, exist_ok=True)
        written[-1].write_text(text)
    return written


def _text(*documents: dict[str, Any]) -> str:
    body = yaml.dump_all(documents, Dumper=_Plain, sort_keys=False, width=110, allow_unicode=True)
    return HEADER + body
