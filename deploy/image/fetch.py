#!/usr/bin/env python3
"""Fetches what the image is made of into a directory: Debian's packages and Python's wheels.

    python deploy/image/fetch.py DIR

This is the step that needs a network; deploy/image/build.py does without. Debian packages come through apt as
this machine is configured, for its release and architecture, dependencies included as on an empty system;
wheels through pip, for Debian's Python.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
PROJECT = HERE.parents[1]
CONSTRAINTS = PROJECT / "tools/constraints.txt"
PYTHON = "3.11"  # of Debian 12
PLATFORMS = ("manylinux_2_28_x86_64", "manylinux_2_17_x86_64", "manylinux2014_x86_64")


def packages() -> list[str]:
    lines = (HERE / "packages.txt").read_text().splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def wheels() -> list[str]:
    """The project's dependencies, and what building its own wheel takes."""
    with (PROJECT / "pyproject.toml").open("rb") as file:
        document = tomllib.load(file)
    project, building = document["project"], document["build-system"]["requires"]
    return [*project["dependencies"], *project["optional-dependencies"]["sinks"], *building]


def stamp() -> str:
    """Changes with what is to be fetched; a directory that is complete holds it in ``fetched``."""
    return "\n".join([*packages(), *wheels(), CONSTRAINTS.read_text()])


def complete(directory: Path) -> bool:
    path = directory / "fetched"
    return path.exists() and path.read_text() == stamp()


def fetch_packages(target: Path, names: list[str]) -> None:
    """Debian's packages and everything that they depend on. Raises CalledProcessError."""
    (target / "partial").mkdir(parents=True, exist_ok=True)
    apt = "apt-get"
    if any(name.endswith("-backports") for name in names):
        apt = str(PROJECT / "tools/backports")
    elif not any(Path("/var/lib/apt/lists").glob("*_Packages*")):
        subprocess.run(["apt-get", "update", "-q"], check=True, stdout=sys.stderr)
    with tempfile.NamedTemporaryFile(prefix="dpkg-status-") as empty:  # as if nothing were installed
        subprocess.run(
            [
                apt, "install", "-q", "-y", "--download-only", "--no-install-recommends",
                "-o", "Debug::NoLocking=1", "-o", f"Dir::State::status={empty.name}",
                "-o", f"Dir::Cache::archives={target}", "-o", "APT::Sandbox::User=root", *names,
            ],
            check=True, stdout=sys.stderr, env={**os.environ, "DEBIAN_FRONTEND": "noninteractive"},
        )  # fmt: skip


def fetch_wheels(target: Path) -> None:
    """With the versions that the tests ran with, or the newest where those cannot be had. Raises
    CalledProcessError."""
    try:
        _fetch_wheels(target, ["--constraint", str(CONSTRAINTS)])
    except subprocess.CalledProcessError:
        print(f"fetch: not with the versions of {CONSTRAINTS}: with the newest", file=sys.stderr)
        for path in target.glob("*.whl"):
            path.unlink()
        _fetch_wheels(target, [])


def _fetch_wheels(target: Path, versions: list[str]) -> None:
    pip = [sys.executable, "-m", "pip", "-q", "--disable-pip-version-check"]
    # There are only sources of the newer ones. Without OVS's headers this is a wheel for all platforms.
    subprocess.run(
        [*pip, "wheel", "--no-deps", "--wheel-dir", str(target), *versions, "ovs"],
        check=True, stdout=sys.stderr,
    )  # fmt: skip
    platforms = [word for platform in PLATFORMS for word in ("--platform", platform)]
    subprocess.run(
        [
            *pip, "download", "--dest", str(target), "--find-links", str(target), "--only-binary=:all:",
            "--python-version", PYTHON, "--implementation", "cp", *platforms, *versions, *wheels(),
        ],
        check=True, stdout=sys.stderr,
    )  # fmt: skip


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit("Usage: python deploy/image/fetch.py DIR")
    target = Path(sys.argv[1]).resolve()
    if complete(target):
        return
    for kind in ("*.deb", "*.whl"):  # no leftovers of an older list
        for path in target.glob(kind):
            path.unlink()
    try:
        fetch_packages(target, packages())
        fetch_wheels(target)
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"fetch: {error}. Is this Debian 12 with apt and pip, and are their servers within reach?")
    (target / "fetched").write_text(stamp())
    kinds = {kind: len(list(target.glob(f"*.{kind}"))) for kind in ("deb", "whl")}
    print(f"{target}: {kinds['deb']} Debian packages, {kinds['whl']} wheels", file=sys.stderr)


if __name__ == "__main__":
    main()
