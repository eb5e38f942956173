"""Install the standard CNI plugins that the configuration uses, unless the host has its own.

A plugin from another source is kept: it may belong to a package, and other configurations may depend on it.
Only those that an earlier image installed (recorded in the bundle's directory) are replaced.
"""

from __future__ import annotations

import errno
import hashlib
import json
import subprocess
from collections.abc import Callable, Collection, Mapping
from pathlib import Path

from runtime.files import replace_file

PATIENCE = 10.0  # seconds for a plugin to respond to VERSION


class MissingPlugin(Exception):
    """A required plugin is on neither the host nor the image."""


def install(
    names: Collection[str],
    source: Path,
    directory: Path,
    ours: Mapping[str, str],
    version: str,
    record: Callable[[dict[str, str]], None] | None = None,
) -> tuple[dict[str, str], list[str]]:
    """Copy plugins from ``source`` to ``directory``, keeping the host's own plugins.

    ``ours`` holds the digests of plugins that an earlier image installed. ``version`` is the required CNI
    version, or empty. Returns the new digests and a message for each of the host's own plugins. Raises
    MissingPlugin, OSError.

    Before each copy, ``record`` gets the value of ``ours`` for the next run, in case this one is interrupted.
    """
    installed: dict[str, str] = {}
    remarks = []
    for name in names:
        path = directory / name
        if path.is_symlink():  # its target may exist only on the host
            remarks.append(f"{path} is the host's own and stays")
            continue
        present = path.read_bytes() if path.exists() else None
        if not (source / name).exists():
            if present is not None:
                continue
            raise MissingPlugin(
                f"{source / name} is missing: install containernetworking-plugins, or name {name} in "
                "SKIP_CNI_BINARIES where the host has it"
            )
        content = (source / name).read_bytes()
        # A power failure can leave only the beginning of our own file.
        truncated = present is not None and present != content and content.startswith(present)
        if present is not None and not truncated and _digest(present) not in ours.values():
            problem = diagnose_plugin(path, version)
            warning = f", but it {problem}: upgrade or delete it" if problem else ""
            remarks.append(f"{path} is the host's own and stays{warning}")
            continue
        installed[name] = _digest(content)
        if record:
            previous = {} if present is None else {f"{name}.previous": _digest(present)}
            record({**ours, **installed, **previous})
        replace_file(path, content, 0o755)
    return installed, remarks


def diagnose_plugin(plugin: Path, version: str) -> str | None:
    """Return why a plugin is unusable for this CNI version, or None if no problem is known.

    A plugin linked against host libraries may not run in this container; that does not count as a problem.
    """
    try:
        done = subprocess.run(
            [str(plugin)], input=b"{}", env={"CNI_COMMAND": "VERSION"}, capture_output=True,
            timeout=PATIENCE, check=False,
        )  # fmt: skip
    except subprocess.TimeoutExpired:
        return f"does not say its versions within {PATIENCE:g} s"
    except OSError as error:
        return None if error.errno == errno.ENOENT else f"cannot be run ({error.strerror})"
    if done.returncode < 0:
        return f"crashes (signal {-done.returncode})"
    try:
        supported = json.loads(done.stdout)["supportedVersions"]
    except (ValueError, KeyError, TypeError):
        return None
    return None if not version or version in supported else f"does not know CNI {version}"


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
