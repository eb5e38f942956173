"""A folder that the user named: its repository, the names of its files, and the sources that refer to it."""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from antctl.repository.settings import DEFAULTS, Settings

DEFAULT_BRANCHES: Final = frozenset({"", "HEAD", "main", "master"})
KUSTOMIZATIONS: Final = ("kustomization.yaml", "kustomization.yml", "Kustomization")
MAX_DEPTH: Final = 200  # of folders
_DEFINING: Final = (*KUSTOMIZATIONS, "Chart.yaml")
_REMOTE_URL: Final = re.compile(r'^\[remote "[^\[]*?^\s*url\s*=\s*(\S+)', re.MULTILINE)
_URL: Final = re.compile(r"(?:\w+://)?(?:[^/@]+@)?([^/:]+)(?::\d+(?=/))?[:/]+(.+?)(?:\.git)?/*")


def real(path: Path | str) -> Path:
    """Return an absolute path without links. Unlike `Path.resolve`, it accepts a cycle of links."""
    return Path(os.path.realpath(str(path).replace("\0", "")))


class Checkout:
    """All paths that its methods take are absolute. ``folder`` is None for stdin, which has no files."""

    def __init__(self, folder: Path | None, settings: Settings = DEFAULTS) -> None:
        self.settings = settings
        self._given = folder or Path()
        self.folder = real(self._given)
        self._has_files = folder is not None
        ancestors = (self.folder, *self.folder.parents)
        self._git = next((each for each in ancestors if folder and os.path.exists(each / ".git")), None)
        self.root = self._git or self.folder
        self._remotes = _remotes(self._git) if self._git else set()
        self._assumed: set[str] = set()
        self.excluded: set[str] = set()
        self.notes: set[str] = set()
        # Caches for `digests`.
        self.value_digests: dict[Path, str] = {}
        self.summaries: dict[tuple[Path, Path], tuple[object, list[Path], bool]] = {}

    def shown(self, path: Path) -> str:
        """Return a path for a message. It starts as the user wrote it."""
        relative = self._inner(path) or os.path.relpath(path, self.folder)
        return os.path.normpath(os.path.join(self._given, relative))

    def subject(self, path: Path) -> str:
        """Return a path that is the same in every checkout."""
        is_elsewhere = path != self.folder and not self._inner(path) and path.is_relative_to(self.root)
        return self._inner(path) or os.path.relpath(path, self.root if is_elsewhere else self.folder)

    def _inner(self, path: Path) -> str:
        """Return the relative path of what is below the folder, or "". It is faster than `relpath`."""
        text, prefix = str(path), f"{self.folder}/"
        return text[len(prefix) :] if text.startswith(prefix) else ""

    def excludes(self, subject: Path | str) -> bool:
        """Return whether ``--exclude`` matches a path or KIND/NAMESPACE/NAME, and count it if so."""
        if not self.settings.excluded:
            return False
        if isinstance(subject, str):
            names = [subject]
        else:  # without its kustomization or Chart.yaml, a folder has no meaning
            paths = [subject, *filter(os.path.isfile, (subject / name for name in _DEFINING))]
            names = [self.subject(path) for path in paths]
            names += [os.path.relpath(path, self.root) for path in paths if path.is_relative_to(self.root)]
        found = next((name for name in names if name != "." and self.settings.excludes(name)), None)
        self.excluded.update(filter(None, [found]))
        return found is not None

    def contains(self, path: Path) -> bool:
        """Return whether a path may be read. Without git, `..` may leave the folder, but a link may not."""
        target = real(path)
        if target.is_relative_to(self.root):
            return self._has_files
        return self._has_files and not self._git and target == Path(os.path.normpath(path))

    def resolve(self, path: str) -> Path | None:
        """Return the existing file or folder at a path from the repository's root."""
        target = real(self.root / path.lstrip("/"))
        return (
            target
            if self._has_files and target.is_relative_to(self.root) and os.path.exists(target)
            else None
        )

    def walk(self, folder: Path, strict: bool = False) -> Iterator[Path]:
        """Yield the files and links below a folder. With ``strict``, raises OSError for an unreadable one."""

        def fail(error: OSError) -> None:
            raise error

        for parent, folders, names in os.walk(folder, onerror=fail if strict else None):
            folders[:] = sorted(set(folders) - {".git"}) if parent.count(os.sep) < MAX_DEPTH else []
            links = [name for name in folders if os.path.islink(Path(parent, name))]
            yield from (Path(parent, name) for name in sorted(names + links) if name != ".git")

    def find_root(self, claims: Sequence[tuple[str, str]], holders: Sequence[Path]) -> None:
        """Find the root and URL from the (URL, path) pairs that objects in the files ``holders`` deploy."""
        claims = [(url, path.strip("/")) for url, path in claims if is_specific(path)]

        def score(root: Path) -> int:
            return sum(os.path.exists(root / path) for _, path in claims)

        candidates = [self.folder, *self.folder.parents[:-1]]
        if git := self._git:  # a copy of the repository may have been unpacked inside it
            candidates = [
                each
                for each in candidates
                if each.is_relative_to(git)
                and score(each)
                and any(
                    file.is_relative_to(each) and (git / file.relative_to(each)).exists() for file in holders
                )
            ]
        self.root = max(candidates, key=score, default=self.root)
        counts = Counter(_normalized(url) for url, path in claims if url and self.resolve(path))
        self._assumed = {url for url, count in counts.items() if count == max(counts.values())}

    @property
    def is_identified(self) -> bool:
        """Whether the repository's URL is known or assumed."""
        return bool(self._remotes or self._assumed)

    def is_source(self, url: str, path: str, bootstrap: bool = False) -> bool:
        """Return whether a source is this repository. ``url`` is empty if the source is not defined here.

        ``bootstrap`` is set for the source that Flux creates for its own repository.
        """
        if url and self._remotes:
            return _normalized(url) in self._remotes
        exists = self.resolve(path) is not None
        if url and self._assumed:
            found = _normalized(url) in self._assumed or (bootstrap and exists)
        else:
            found = exists and (bootstrap or is_specific(path))
        if found := found and self._has_files:
            source = _normalized(url) or "a source without a manifest"
            self.notes.add(f"assumed that {source} is this repository, because its paths exist here")
        return found


def is_specific(path: str) -> bool:
    """Return whether a path is below the root. Every repository has the root itself."""
    return os.path.normpath(path.strip("/")).partition("/")[0] not in (".", "..")


def _normalized(url: str) -> str:
    """Return HOST/PATH, which is the same for SSH and HTTPS, and has no password."""
    match = _URL.fullmatch(url.lower())
    return "/".join(match.groups()) if match else url


def _remotes(root: Path) -> set[str]:
    """Return the URLs of a checkout's remotes, except local paths."""
    folder = root / ".git"
    with suppress(OSError, ValueError):
        if folder.is_file():  # a worktree or submodule
            folder = root / folder.read_text().partition(":")[2].strip()
        if (folder / "commondir").is_file():
            folder /= (folder / "commondir").read_text().strip()
        urls = _REMOTE_URL.findall((folder / "config").read_text())
        return {_normalized(url) for url in urls if ":" in url and not url.startswith("file:")}
    return set()
