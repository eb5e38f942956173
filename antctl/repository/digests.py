"""Summarize the files behind an unknown, so that what-if can tell whether it has changed."""

from __future__ import annotations

import glob
import json
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from hashlib import file_digest, sha256
from pathlib import Path
from typing import Any, Final

from antctl.repository import kustomizations
from antctl.repository.checkout import KUSTOMIZATIONS, Checkout, is_specific, real
from antctl.repository.unknowns import essence, fingerprint
from runtime import manifestfiles, userfiles
from runtime.userfiles import UserFileError

_PROSE: Final = re.compile(r"(README|LICENSE|CHANGELOG)(\.\w+)?|NOTES\.txt|.*\.md")
_DEPLOYER: Final = re.compile(r"toolkit\.fluxcd\.io/|kind\W+Application")
# These also work on text that does not parse.
_DEPLOYED_PATH: Final = re.compile(
    r"""(?:\b(?:path|chart)"?: *["']?|\$[\w-]+/)((?:\{\{.*?\}\}|<<.*?>>|\$\{.*?\}|[\w./*-])+)"""
)
_PLACEHOLDER: Final = re.compile(r"(\{\{.*?\}\}|<<.*?>>|\$\{.*?\})+")
_RELATIVE_PATH: Final = re.compile(r"""(?:["'\s\[]|file://)(\.\.?/[\w./-]+|[\w./-]+(?=["']))""")
_VALUES_FROM: Final = re.compile(r"substituteFrom|valuesFrom")
HOLDS_VALUES: Final = re.compile(r"^(data|stringData|\w+Generator):|^kind: \w+Secret", re.MULTILINE)
YTT: Final = re.compile(r"#@ *(if|for|def|load|data|overlay)\b")  # its templates are in comments
_SCHEDULING: Final = frozenset({"interval", "retryInterval", "timeout"})


def of_paths(checkout: Checkout, paths: Iterable[Path], *more: object) -> str:
    """Return a digest of files and folders, of all that they refer to, and of ``more``."""
    found: dict[Path, object] = {}
    pending = list(paths)
    needs_values = False
    while pending:
        if (path := Path(os.path.normpath(pending.pop()))) in found or _PROSE.fullmatch(path.name):
            continue
        if (key := (checkout.root, path)) not in checkout.summaries:  # many digests share their files
            checkout.summaries[key] = _summarize(checkout, path)
        found[path], referred, uses_values = checkout.summaries[key]
        pending += referred
        needs_values |= uses_values
    more += (of_value_files(checkout),) if needs_values else ()
    return fingerprint([{checkout.subject(path): each for path, each in found.items() if each}, *more])


def of_value_files(checkout: Checkout) -> str:
    """Return a digest of the files from which a hidden Flux object may take variables or values."""
    if checkout.root not in checkout.value_digests:
        checkout.value_digests[checkout.root] = of_files(checkout, _value_files(checkout))
    return checkout.value_digests[checkout.root]


def _summarize(checkout: Checkout, path: Path) -> tuple[object, list[Path], bool]:
    """Return a path's content, the paths that it holds or refers to, and whether it takes Flux's values."""
    if not checkout.contains(path):
        return os.path.islink(path) and os.readlink(path), [], False
    if os.path.isdir(path) and os.path.islink(path):
        return os.readlink(path), [real(path)], False
    if os.path.isdir(path):
        return None, [each for each in checkout.walk(path) if not checkout.excludes(each)], False
    text, content = _content(path)
    return content, list(_referred(checkout, path, text)), bool(_VALUES_FROM.search(text))


def of_files(checkout: Checkout, files: Iterable[Path], *more: object) -> str:
    """Return a digest of exactly these files, and of ``more``."""
    return fingerprint([{checkout.subject(each): _content(each)[1] for each in files}, *more])


def of_objects(checkout: Checkout, documents: list[Any], more: list[Path]) -> str:
    """Return a digest of objects, of the paths that they may deploy, and of ``more`` paths."""
    texts = (json.dumps(each, default=str) for each in documents)
    paths = [path for text in texts if _DEPLOYER.search(text) for path in deployed_paths(checkout, text)]
    return of_paths(checkout, paths + more, _summary(documents))


def of_values(value: Any) -> str:
    """Return a digest of parsed YAML, apart from images and the sizes of containers."""
    return fingerprint(essence({"value": value}))


def deployed_paths(checkout: Checkout, text: str) -> Iterator[Path]:
    """Yield what the text of Flux or Argo CD objects may deploy from this repository."""
    for written in _DEPLOYED_PATH.findall(text):
        if is_specific(pattern := _PLACEHOLDER.sub("*", written).strip("/")):
            for name in glob.glob(pattern, root_dir=checkout.root, recursive=True):
                if path := checkout.resolve(name):
                    yield path


def _content(file: Path) -> tuple[str, object]:
    """Return a file's text, and a value that ignores its comments and images if it is plain YAML."""
    text, digest = _read(file)
    is_template = ("{{" in text and "templates" in file.parts[-4:]) or YTT.search(text)
    if text and file.suffix.lower() in manifestfiles.ENDINGS and not is_template:
        with suppress(UserFileError):
            return text, _summary(userfiles.documents(text, "", separated=True))
    return text, digest


def _read(file: Path) -> tuple[str, str]:
    """Return the text of a file, unless it is too large, and a digest of its bytes."""
    if not os.path.isfile(file):
        return "", ""
    try:
        with file.open("rb") as stream:
            if os.fstat(stream.fileno()).st_size > userfiles.MANIFESTS:
                return "", file_digest(stream, "sha256").hexdigest()
            raw = stream.read()
    except OSError as error:
        return "", str(error.strerror)
    return raw.decode(errors="replace"), sha256(raw).hexdigest()


def _summary(documents: list[Any]) -> object:
    return of_values(list(map(_without_scheduling, documents)))


def _is_flux(document: Any) -> bool:
    match document:
        case {"apiVersion": str(api_version), "spec": dict()}:
            return ".fluxcd.io/" in api_version
    return False


def _without_scheduling(document: Any) -> Any:
    if not _is_flux(document):
        return document
    return document | {
        "spec": {name: each for name, each in document["spec"].items() if name not in _SCHEDULING}
    }


def _referred(checkout: Checkout, file: Path, text: str) -> Iterator[Path]:
    if file.name in KUSTOMIZATIONS:
        content = kustomizations.load_or_empty(file)
        yield from kustomizations.existing(file.parent, content)
        if not content or content.keys() & {"helmCharts", *kustomizations.PLUGINS}:
            yield file.parent
    if _DEPLOYER.search(text):
        yield from deployed_paths(checkout, text)
    if file.suffix not in manifestfiles.ENDINGS or "../" in text or file.name.startswith("helmfile"):
        folder = str(file.parent)
        for name in set(_RELATIVE_PATH.findall(text)):  # imports, values files, local charts and modules
            if os.path.exists(os.path.join(folder, name)):
                path = real(file.parent / name)
                if not file.is_relative_to(path) and path.is_relative_to(checkout.root):
                    yield path


def _value_files(checkout: Checkout) -> Iterator[Path]:
    for file in checkout.walk(checkout.root):
        is_candidate = file.suffix in (".yaml", ".yml", ".env") and checkout.contains(file)
        if is_candidate and (file.suffix == ".env" or HOLDS_VALUES.search(_read(file)[0])):
            yield from [] if checkout.excludes(file) else [file]
