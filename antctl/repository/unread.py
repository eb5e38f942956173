"""Report the parts of a repository that no build has read, but that an unknown may depend on."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from antctl.repository import digests, files, tools
from antctl.repository.checkout import Checkout, real
from antctl.repository.unknowns import SUBJECT, Hides, Unknown, fingerprint

_DATA: Final = (".yaml", ".yml", ".json", ".env", ".tfvars")
_OTHER_TOOLS: Final = re.compile(
    r"(docker-)?compose.*|package(-lock)?\.json|pnpm-.*|renovate.*|mkdocs.*|Taskfile.*"
)
_SUBMODULE: Final = re.compile(r"^\s*path\s*=\s*(.+?)\s*$", re.MULTILINE)


def may_read_files(unknown: Unknown) -> bool:
    """Return whether an unknown may take input from files, and not only from the objects that it names."""
    is_remote = unknown.subject.startswith(("Helm", "Application/", "Kustomization/")) and not unknown.digest
    return unknown.hides is Hides.ANYTHING and not is_remote


def data_files(checkout: Checkout, used: Collection[Path], reader: Unknown) -> Iterator[Unknown]:
    """Yield an unknown for each unused data file, so that what-if notices a change to it.

    A digest finds the files that an unknown names, but a template or plugin can compute any path.
    """
    remedy = f"check that it has no such effect, and add --exclude {SUBJECT}"
    for file in checkout.walk(checkout.root):
        if not file.name.endswith(_DATA) or _OTHER_TOOLS.fullmatch(file.name) or file in used:
            continue
        hidden = any(each.startswith(".") for each in file.relative_to(checkout.root).parts)
        if not hidden and checkout.contains(file) and not checkout.excludes(file):
            text = f"{checkout.shown(file)} may affect an unknown such as {reader.subject}"
            digest = digests.of_files(checkout, [file])
            yield Unknown(checkout.subject(file), text, remedy, Hides.CHANGES, digest=digest)


def submodules(checkout: Checkout) -> Iterator[Unknown]:
    """Yield an unknown for each Git submodule that is not checked out."""
    listed = checkout.root / ".gitmodules"
    text = files.head(listed).decode(errors="replace") if checkout.contains(listed) else ""
    for name in _SUBMODULE.findall(text):
        path = real(checkout.root / name)
        if (
            checkout.contains(path)
            and os.path.isdir(path)
            and not os.listdir(path)
            and not checkout.excludes(path)
        ):
            commit = str(checkout.root)  # without git, it counts as changed
            with suppress(tools.ToolError), tools.scratch() as scratch:
                commit = tools.run(["git", "-C", checkout.root, "ls-files", "--stage", "--", name], scratch)
            yield Unknown(
                checkout.subject(path),
                f"{checkout.shown(path)} is a Git submodule that is not checked out",
                f"run `git submodule update --init`, or add --exclude {SUBJECT}",
                digest=fingerprint(commit),
            )
