"""The image's lock file matches the project's dependencies, and serves both architectures."""

from __future__ import annotations

import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.deploy.image import ROOT

pytestmark = pytest.mark.timeout(1800)
LOCK = (ROOT / "deploy/image/requirements.txt").read_text()
ENTRIES = [line for line in LOCK.replace("\\\n", "").splitlines() if not line.startswith("#")]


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
        if each.marker and not each.marker.evaluate({"sys_platform": "linux"}):
            continue
        assert locked.get(canonicalize_name(each.name), "0") in each.specifier, f"{each}: run `make lock`"
    tested = versions((ROOT / "tools/constraints.txt").read_text())
    assert locked == {name: tested.get(name, version) for name, version in locked.items()}, "run `make lock`"


@pytest.mark.image
def test_it_has_the_hashes_of_wheels_for_arm64(tmp_path: Path) -> None:
    glibc = ("2014", *(f"_2_{minor}" for minor in range(17, 42)))  # Debian 13 has glibc 2.41
    pip = [
        sys.executable, "-m", "pip", "download", "-q", "--no-deps", "--require-hashes", f"--dest={tmp_path}",
        "--only-binary=:all:", "--no-binary=ovs",  # ovs is released only as source
        "--python-version=3.13", *(f"--platform=manylinux{tag}_aarch64" for tag in glibc), "-r", "/dev/stdin",
    ]  # fmt: skip
    subprocess.run(pip, input=LOCK, text=True, check=True)
    downloaded = {canonicalize_name(file.name.partition("-")[0]) for file in tmp_path.iterdir()}
    assert downloaded == set(versions(LOCK))
