"""Read Kubernetes objects from manifest files and directories."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, BinaryIO

from runtime import userfiles
from runtime.locations import FieldPath
from runtime.userfiles import UserFileError

Document = dict[str, Any]
ENDINGS = (".yaml", ".yml", ".json")


def read(paths: Iterable[Path], *, below: bool = False) -> list[tuple[Path, Document]]:
    """Return (file, object) pairs, in order, from files and directories (.yaml, .yml and .json).

    ``below`` includes subdirectories. Raises UserFileError, also for a path without objects.
    """
    found: list[tuple[Path, Document]] = []
    for path in paths:
        before = len(found)
        for file in _files(path, below):
            text = userfiles.read(file, userfiles.MANIFESTS)
            found += ((file, document) for document in parse(text, str(file)))
        if len(found) == before:
            raise UserFileError(f"{path} has no object in it: name a manifest")
    return found


def read_stream(stream: BinaryIO, source: str) -> list[Document]:
    """Return the objects in a stream, such as standard input. Raises UserFileError."""
    found = parse(userfiles.read_stream(stream, source, userfiles.MANIFESTS), source)
    if not found:
        raise UserFileError(f"{source} has no object in it: pipe a manifest in")
    return found


def parse(text: str, source: str, *, strict: bool = False) -> list[Document]:
    """Return a manifest's objects, expanding Lists. Raises UserFileError if it is invalid."""
    return list(unfold(userfiles.documents(text, source, strict=strict, separated=True), source))


def _files(path: Path, below: bool) -> list[Path]:
    if not path.is_dir():
        if not path.exists():
            raise UserFileError(f"{path} does not exist")
        return [path]
    # Skip dotfiles, which macOS and editors create, and kustomization.yaml, which is not an API object.
    found = sorted(
        file
        for file in (path.rglob("*") if below else path.iterdir())
        if file.suffix.lower() in ENDINGS
        and not file.name.startswith(".")
        and file.stem != "kustomization"
        and file.is_file()
    )
    if not found:
        raise UserFileError(f"the folder {path} has no manifests: their names end in {', '.join(ENDINGS)}")
    return found


def unfold(documents: Iterable[object], source: str) -> Iterator[Document]:
    """Yield the objects of parsed documents, and the items of Lists. Raises UserFileError."""
    for document in documents:
        yield from (each for _, each in with_paths(document, lambda _: source))


def with_paths(
    document: object, place: Callable[[FieldPath], object], path: FieldPath = ()
) -> Iterator[tuple[FieldPath, Document]]:
    """Yield a document's object, or the items of a List, each with its path in the document.

    Raises UserFileError, which starts with the ``place`` of the offending path.
    """
    if not isinstance(document, dict) or not document.get("kind") or not document.get("apiVersion"):
        missing = [
            key for key in ("apiVersion", "kind") if isinstance(document, dict) and not document.get(key)
        ]
        why = f"{' and '.join(missing)} missing" if missing else "it is not a mapping"
        raise UserFileError(
            f"{place(path)} holds something that is no Kubernetes object: {why}; correct or remove it"
        )
    if not isinstance(document.get("metadata") or {}, dict):
        raise UserFileError(
            f"{place((*path, 'metadata'))} holds a {document['kind']} whose metadata is not a mapping: "
            "write `name: NAME` below it"
        )
    if str(document["kind"]).endswith("List") and isinstance(document.get("items"), list):
        for index, item in enumerate(_items(document)):
            yield from with_paths(item, place, (*path, "items", index))
    else:
        yield path, document


def _items(listed: Document) -> Iterator[object]:
    """Yield a List's items, adding the kind and apiVersion that typed lists such as PodList omit."""
    defaults = {}
    if listed["kind"] != "List":
        defaults = {"kind": listed["kind"].removesuffix("List"), "apiVersion": listed["apiVersion"]}
    for item in listed["items"]:
        yield {**defaults, **item} if isinstance(item, dict) else item
