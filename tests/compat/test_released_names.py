"""Every public module, class, function and method of the last release still resolves."""

from __future__ import annotations

import ast
import io
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import release

# Internal helpers that were deleted, as "module" or "module:name". An entry covers the names inside it.
DELETED = Path(__file__).with_name("deleted.txt")

PRINT_MISSING = """
import pkgutil, sys

for name in sys.stdin.read().split():
    try:
        pkgutil.resolve_name(name)
    except (AttributeError, ImportError) as error:
        if error.name != "nicegui":  # an optional extra
            print(name)
"""


def public_names(node: ast.Module | ast.ClassDef, prefix: str) -> Iterator[str]:
    for child in node.body:
        if isinstance(child, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef) and child.name[0] != "_":
            yield prefix + child.name
            if isinstance(child, ast.ClassDef):
                yield from public_names(child, f"{prefix}{child.name}.")


def released_names() -> Iterator[str]:
    command = ["git", "archive", release.LATEST, "--", "aggregator", *release.FOLDERS]
    with tarfile.open(fileobj=io.BytesIO(subprocess.check_output(command, cwd=release.CHECKOUT))) as archive:
        for file in archive:
            module = file.name.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
            if file.name.endswith(".py") and "._" not in module:
                yield f"{module}:"
                yield from public_names(ast.parse(archive.extractfile(file).read()), f"{module}:")


def test_only_the_listed_internal_helpers_are_gone() -> None:
    if reason := release.why_not(release.LATEST):
        pytest.skip(reason)
    names = list(released_names())
    assert "agent.feature:Feature.tidy" in names
    missing = subprocess.check_output(
        [sys.executable, "-c", PRINT_MISSING], input="\n".join(names), cwd=release.CHECKOUT, text=True
    ).split()
    prefixes = tuple(name if name.endswith(":") else f"{name}." for name in missing)
    outermost = {name.rstrip(":") for name in missing if not name[:-1].startswith(prefixes)}
    listed = {line for line in DELETED.read_text().splitlines() if line and not line.startswith("#")}
    assert outermost == listed, "add a row to compat/renames.py, or an internal helper to deleted.txt"
