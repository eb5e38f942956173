"""The configuration files of the base manifests and the overlays."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.config import AgentConfig, load
from controller.config import ControllerConfig
from runtime import config

DIRECTORY = Path(__file__).parents[2] / "deploy" / "base" / "config"
FILES = {"antrea-agent.conf": AgentConfig, "antrea-controller.conf": ControllerConfig}


@pytest.mark.parametrize("name", FILES)
def test_as_installed_nothing_is_set(name: str) -> None:
    shape = FILES[name]
    loaded = config.load(DIRECTORY / name, shape)
    assert loaded.value == shape()
    assert loaded.inert == []


OVERLAYS = sorted((DIRECTORY.parents[1] / "overlays").glob("*/antrea-agent.conf"))


@pytest.mark.parametrize("path", OVERLAYS, ids=lambda path: path.parent.name)
def test_an_overlay_is_understood(path: Path) -> None:
    load(str(path))
