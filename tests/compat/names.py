"""List the public names of a source tree, and find those that the current code lacks.

``python -m tests.compat.names COMMIT…`` adds a release's names to released-names.txt. Without arguments, it
prints the recorded names that are missing.
"""

from __future__ import annotations

import ast
import inspect
import pkgutil
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from tests.support import release

RECORD = Path(__file__).with_name("released-names.txt")  # each line has a module, then its names


def public_names(node: ast.Module | ast.ClassDef, prefix: str = "") -> Iterator[str]:
    """Yield the classes, functions, methods, constants and fields."""
    for child in node.body:
        match child:
            case ast.ClassDef(name) | ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
                names = [name]
            case ast.AnnAssign(ast.Name(name)):
                names = [name]
            case ast.Assign(targets):
                parts = [part for target in targets for part in getattr(target, "elts", [target])]
                names = [part.id for part in parts if isinstance(part, ast.Name)]
            case _:
                continue
        for name in names:
            if not name.startswith("_"):
                yield prefix + name
                if isinstance(child, ast.ClassDef):
                    yield from public_names(child, f"{prefix}{name}.")


def names_in(tree: Path) -> Iterator[tuple[str, set[str]]]:
    """Yield each public module with its names."""
    for path in tree.rglob("*.py"):
        module = ".".join(path.relative_to(tree).with_suffix("").parts).removesuffix(".__init__")
        if "._" not in module:
            yield module, set(public_names(ast.parse(path.read_bytes())))


def recorded() -> dict[str, set[str]]:
    return {module: set(names) for module, *names in map(str.split, RECORD.read_text().splitlines())}


def record(commits: Iterable[str]) -> None:
    modules = recorded()
    for commit in commits:
        for module, names in names_in(release.source(commit)):
            modules.setdefault(module, set()).update(names)
    RECORD.write_text("".join(" ".join([name, *sorted(modules[name])]) + "\n" for name in sorted(modules)))


def exists(module: str, name: str = "") -> bool:
    path, _, member = name.rpartition(".")
    try:
        owner = pkgutil.resolve_name(f"{module}:{path}")
    except (AttributeError, ImportError) as error:
        return error.name == "nicegui"  # an optional extra
    if not member or hasattr(owner, member):
        return True
    # A field without a default is only an annotation.
    return any(member in inspect.get_annotations(base) for base in getattr(owner, "__mro__", ()))


def missing() -> list[str]:
    return [
        f"{module}:{name}"
        for module, names in recorded().items()
        for name in ["", *sorted(names)]
        if not exists(module, name)
    ]


if __name__ == "__main__":
    if sys.argv[1:]:
        record(sys.argv[1:])
    else:
        print(*missing(), sep="\n")
