"""Read a kubeconfig from one file, or merge the files in $KUBECONFIG.

As in kubectl, the first definition of each cluster, user, context and current-context wins, and missing or
empty files are skipped.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from runtime import userfiles
from runtime.errors import ConfigurationError
from runtime.userfiles import UserFileError

_NAMED = ("clusters", "users", "contexts")
_FILES = ("certificate-authority", "client-certificate", "client-key", "tokenFile")


def present(paths: str) -> list[str]:
    """Return the existing files in a colon-separated list, or ``paths`` itself if it is a file."""
    listed = [paths] if os.path.exists(paths) else paths.split(os.pathsep)
    return [path for path in listed if path and os.path.exists(path)]


def read(paths: str) -> dict[str, Any]:
    """Return the merged kubeconfig, with absolute file paths. Raises ConfigurationError."""
    merged: dict[str, Any] = {}
    files = present(paths) or [paths]
    for path in files:
        document = _read(path, alone=len(files) == 1)
        for key, value in document.items():
            if key in _NAMED:
                merged.setdefault(key, []).extend(value or ())  # lookups use the first match
            elif not merged.get(key):
                merged[key] = value
    return merged


def _read(path: str, *, alone: bool) -> dict[str, Any]:
    try:
        document = userfiles.document(userfiles.read(path), path)
    except UserFileError as error:
        raise ConfigurationError(f"The kubeconfig {error}.") from error
    if document is None and not alone:
        return {}
    if not isinstance(document, dict):
        what = "is empty" if document is None else "is not a mapping"
        raise ConfigurationError(
            f"The kubeconfig {path} {what}: name a file with clusters, users and contexts."
        )
    base = Path(path).resolve().parent
    for plural in _NAMED:
        entries = document.get(plural) or []
        if not isinstance(entries, list):
            raise ConfigurationError(f"The kubeconfig {path} has {plural} that are no list: correct them.")
        for entry in entries:
            for settings in entry.values() if isinstance(entry, dict) else ():
                if isinstance(settings, dict):
                    _anchor(settings, base)
    return document


def _anchor(settings: dict[str, Any], base: Path) -> None:
    """Resolve file paths, and a plugin command with a slash, relative to the kubeconfig's directory."""
    for key in _FILES:
        if settings.get(key):
            settings[key] = str(base / str(settings[key]))
    match settings.get("auth-provider"):
        case {"config": {"idp-certificate-authority": str(file)} as config} if file:
            settings["auth-provider"]["config"] = {**config, "idp-certificate-authority": str(base / file)}
    plugin = settings.get("exec")
    if isinstance(plugin, dict) and "/" in str(plugin.get("command") or ""):
        plugin["command"] = str(base / str(plugin["command"]))
