"""Merge a user's `--agent-config` and `--controller-config` files with the lab's own settings."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from agent import config
from lab.errors import LabError
from runtime import userfiles, yamlwriting
from runtime.errors import ConfigurationError

Settings = Mapping[str, Any]


def read(path: Path) -> dict[str, Any]:
    """Read and validate an agent configuration file. Raises LabError."""
    return _read(path, config.load)


def read_controller(path: Path) -> dict[str, Any]:
    """Read and validate a controller configuration file. Raises LabError."""
    from controller.config import load  # imported lazily, since it loads the API server

    return _read(path, lambda name: load(name, (), strict=True))


def check(settings: Settings) -> None:
    """Raise LabError if the agents would reject these settings."""
    try:
        config.parse(yamlwriting.dump(settings), "the lab's agent configuration")
    except ConfigurationError as error:
        raise LabError(str(error)) from None


def _read(path: Path, validate: Callable[[str], object]) -> dict[str, Any]:
    try:
        validate(str(path))  # before creating anything
        return userfiles.document(userfiles.read(path), str(path)) or {}
    except (ConfigurationError, userfiles.UserFileError) as error:
        raise LabError(str(error)) from None


def merged(own: Settings, given: Settings) -> dict[str, Any]:
    """Merge settings, with the lab's ``own`` taking precedence. Mappings are merged key by key."""
    found = {**given, **own}
    for key, value in own.items():
        if isinstance(value, Mapping) and isinstance(given.get(key), Mapping):
            found[key] = {**given[key], **value}
    return found


def overridden_keys(own: Settings, given: Settings) -> list[str]:
    """Return the user's keys that the lab overrides."""
    return sorted(
        key
        for key, value in given.items()
        if key in own and value not in (None, own[key]) and not isinstance(value, Mapping)
    )
