"""The location of Antrea's CNI files on the host."""

from __future__ import annotations

import errno
import os
from pathlib import Path

CONFIGURATIONS = "etc/cni/net.d"  # below the host's root
CONFLIST = "10-antrea.conflist"
CHAINED = "05-antrea.conflist"  # of install_cni_chaining
OVERRIDE = "00-antrea-migration.conflist"  # of antctl migrate
SUFFIXES = (".conf", ".conflist", ".json")  # those that container runtimes read
_MAX_LINKS = 40  # as in Linux


def bin_directories(host: Path) -> list[Path]:
    """Return where the host's CNI plugin directories are mounted. There are several if Nodes differ."""
    return [host / "opt/cni/bin", *sorted(host.glob("opt/cni/bin-extra-*"))]


def resolve_in_root(root: Path, path: str) -> Path:
    """Follow the symbolic links of a host's path as if ``root`` were the root directory. Raises OSError."""
    current, remaining, links = root, path.split("/"), 0
    while remaining:
        part = remaining.pop(0)
        if part == "..":
            current = current if current == root else current.parent
        elif part not in ("", ".") and (current / part).is_symlink():
            if (links := links + 1) > _MAX_LINKS:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
            target = os.readlink(current / part)
            current, remaining = root if target.startswith("/") else current, target.split("/") + remaining
        else:
            current /= part
    return current
