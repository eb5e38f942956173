"""The image's lock file matches the project's dependencies, and serves both architectures."""

from __future__ import annotations

import filecmp
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.deploy.image import ROOT, script

pytestmark = pytest.mark.timeout(1800)
FETCH = script("fetch")
LOCK = FETCH.LOCK.read_text()
ENTRIES = FETCH.wheels()


def versions(text: str) -> dict[str, str]:
    return {canonicalize_name(name): version for name, version in re.findall(r"(?m)^([\w.-]+)==(\S+)", text)}


def test_it_has_only_versions_with_hashes() -> None:
    assert [
        each for each in ENTRIES if not re.fullmatch(r"[\w-]+==[\w.]+( +--hash=sha256:\w{64})+", each)
    ] == []
    assert "://" not in LOCK


def test_it_has_every_dependency_at_the_tested_version() -> None:
    document, locked = tomllib.loads((ROOT / "pyproject.toml").read_text()), versions(LOCK)
    extras = document["project"]["optional-dependencies"]
    required = [*document["project"]["dependencies"], *document["build-system"]["requires"]]
    for each in map(Requirement, [*required, *extras["lab"], *extras["sinks"], *extras["store"]]):
        assert locked.get(canonicalize_name(each.name), "0") in each.specifier, f"{each}: run `make lock`"
    tested = versions((ROOT / "tools/constraints.txt").read_text())
    assert locked == {name: tested.get(name, version) for name, version in locked.items()}, "run `make lock`"


@pytest.fixture(scope="module")
def arm64_wheels(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("wheels")
    FETCH.fetch_wheels(directory, "aarch64")
    return directory


@pytest.mark.image
def test_it_has_the_hashes_of_wheels_for_arm64(arm64_wheels: Path) -> None:
    usable = [*arm64_wheels.glob("*aarch64.whl"), *arm64_wheels.glob("*-none-any.whl")]
    assert {canonicalize_name(wheel.name.partition("-")[0]) for wheel in usable} == set(versions(LOCK))


@pytest.mark.image
def test_the_offline_builder_is_reproducible(arm64_wheels: Path, tmp_path: Path) -> None:
    FETCH.fetch_packages(tmp_path, ["netbase"])
    for name in ("setuptools", "click"):
        shutil.copy(next(arm64_wheels.glob(f"{name}-*")), tmp_path)
    archives = [tmp_path / "first.tar", tmp_path / "second.tar"]
    for archive in archives:
        build = [sys.executable, ROOT / "deploy/image/build.py", tmp_path, archive]
        subprocess.run(["unshare", "--net", *build], check=True)
    assert filecmp.cmp(*archives, shallow=False)
