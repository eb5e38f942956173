"""Parse the text of manifests, and remember where each object is written."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from types import MappingProxyType

from runtime import manifestfiles, userfiles
from runtime.locations import FieldPath, Location, Locator
from runtime.manifestfiles import Document

_SHORTEST_SECRET = 4  # characters; a shorter value would also match line numbers and parts of words


class Source(str):
    """The name of an object's file or kustomization, with a function that finds the object's fields.

    ``subfolder`` names the kustomization, chart or entry point below the folder that the user named. Objects
    with different values may be alternatives. ``deployer`` is the Flux or Argo CD object that deploys it.
    ``secrets`` are the variables from Secrets that the object uses.
    """

    __slots__ = ("deployer", "locate", "secrets", "subfolder")
    locate: Callable[[FieldPath], Location]
    subfolder: str
    deployer: str
    secrets: Mapping[str, str]

    def __new__(
        cls,
        name: str,
        locate: Callable[[FieldPath], Location],
        subfolder: str = "",
        deployer: str = "",
        secrets: Mapping[str, str] = MappingProxyType({}),
    ) -> Source:
        source = super().__new__(cls, name)
        source.locate, source.subfolder, source.deployer = locate, subfolder, deployer
        source.secrets = secrets
        return source


def redacted(source: str, message: str) -> str:
    """Replace the values of Secrets in a message about an object with the names of their variables."""
    secrets = source.secrets if isinstance(source, Source) else {}
    for name, value in sorted(secrets.items(), key=lambda each: -len(each[1])):
        if len(value) >= _SHORTEST_SECRET:
            for spelling in (value, repr(value)[1:-1], json.dumps(value)[1:-1]):
                message = message.replace(spelling, f"${{{name}}}")
    return message


def place(source: str, path: FieldPath = ()) -> str:
    """Return FILE:LINE for a message, or only the name of a source that has no lines."""
    return str(source.locate(path)) if isinstance(source, Source) else source


def parse(text: str, file: str) -> list[tuple[Source, Document]]:
    """Return the objects of a file's text. Raises UserFileError."""
    return objects(userfiles.documents(text, file, separated=True), Locator(file, text))


def objects(documents: Iterable[object], locator: Locator, first: int = 0) -> list[tuple[Source, Document]]:
    """Return the objects of a file's parsed documents. Raises UserFileError."""
    return [
        (Source(locator.file, partial(_locate, locator, number, prefix)), each)
        for number, document in enumerate(documents, first)
        for prefix, each in manifestfiles.with_paths(document, partial(locator.locate, document=number))
    ]


def _locate(locator: Locator, document: int, prefix: FieldPath, path: FieldPath) -> Location:
    return locator.locate((*prefix, *path), document)
