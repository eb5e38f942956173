"""Write small repositories, and summarize what the reader finds in them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from antctl.repository import reader
from antctl.repository.reader import Contents
from antctl.repository.settings import Settings
from antctl.repository.unknowns import Hides, subject_of


def document(api_version: str, kind: str, name: str, body: str = "") -> str:
    return f"---\napiVersion: {api_version}\nkind: {kind}\nmetadata: {{name: {name}}}\n{body}\n"


def policy(name: str, more: str = "") -> str:
    return document("networking.k8s.io/v1", "NetworkPolicy", name, f"spec: {{podSelector: {{}}, {more}}}")


def write(folder: str, files: dict[str, str]) -> str:
    for name, text in files.items():
        Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        Path(folder, name).write_text(text)
    return folder


def scan(*paths: str, notes: list[str] | None = None, **settings: Any) -> Contents:
    return reader.scan(paths, Settings(**settings), [] if notes is None else notes)


def names(found: Contents) -> list[str]:
    """Return NAMESPACE/NAME or NAME for each NetworkPolicy."""
    policies = (each for _, each in found.manifests if each["kind"] == "NetworkPolicy")
    return sorted(subject_of(each).partition("/")[2] for each in policies)


def subjects(found: Contents) -> list[str]:
    return sorted(each.subject for each in found.unknowns if each.hides is not Hides.CHANGES)


def versions(found: Contents) -> set[tuple[str, str]]:
    return {each.version for each in found.unknowns}
