#!/usr/bin/env python3
"""Download the image's Debian packages and Python wheels into a directory.

    python deploy/image/fetch.py DIR

Only this step of the build needs a network. apt uses this machine's sources, release and architecture, and
resolves dependencies as on an empty system. pip downloads wheels for Debian's Python.

Deprecated: use `docker build` or `buildah build` with the Dockerfile.
"""

from __future__ import annotations

import os
import platform
import subprocess
import sys
import tempfile
import warnings
from pathlib import Path

warnings.warn(
    "deploy/image/fetch.py is deprecated: use `docker build` or `buildah build` with the Dockerfile",
    DeprecationWarning,
    stacklevel=1 if __name__ == "__main__" else 2,  # by default, Python shows it only for __main__
)

HERE = Path(__file__).resolve().parent
PROJECT = HERE.parents[1]
LOCK = HERE / "requirements.txt"
PYTHON = "3.11"  # of Debian 12
GLIBC_TAGS = ("2014", *(f"_2_{minor}" for minor in range(17, 37)))  # Debian 12 has glibc 2.36
# The Dockerfile gets these from its base image.
ESSENTIAL = (
    "base-files", "coreutils", "dash", "findutils", "grep", "hostname", "libc-bin", "sed", "usr-is-merged",
    "util-linux",
)  # fmt: skip
# Deprecated: use LOCK and GLIBC_TAGS.
CONSTRAINTS = PROJECT / "tools/constraints.txt"
PLATFORMS = ("manylinux_2_28_x86_64", "manylinux_2_17_x86_64", "manylinux2014_x86_64")


def packages() -> list[str]:
    """Return the Dockerfile's packages under their names in Debian 12."""
    suricata_7 = "libhtp2/bookworm-backports\nsuricata/bookworm-backports"
    lines = (HERE / "packages.txt").read_text().replace("suricata/trixie-backports", suricata_7).splitlines()
    return [*ESSENTIAL, *(line for line in lines if line and not line.startswith("#"))]


def wheels() -> list[str]:
    """Return the lock file's requirements, each with its hashes."""
    lines = LOCK.read_text().replace("\\\n", "").splitlines()
    return [line for line in lines if not line.startswith("#")]


def stamp() -> str:
    """Return a fingerprint of the download list. A complete directory stores it in ``fetched``."""
    return "\n".join([*packages(), *wheels()])


def complete(directory: Path) -> bool:
    path = directory / "fetched"
    return path.exists() and path.read_text() == stamp()


def fetch_packages(target: Path, names: list[str]) -> None:
    """Download Debian packages with all their dependencies. Raises CalledProcessError."""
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


def fetch_wheels(target: Path, machine: str = platform.machine()) -> None:
    """Download the locked wheels for an architecture, such as aarch64. Raises CalledProcessError."""
    # Recent ovs releases are source-only. Without OVS headers, they build a pure Python wheel.
    sources = [each for each in wheels() if each.startswith("ovs==")]
    _pip(sources, "wheel", f"--wheel-dir={target}")
    _pip(
        [each for each in wheels() if each not in sources],
        "download", f"--dest={target}", "--only-binary=:all:", f"--python-version={PYTHON}",
        *(f"--platform=manylinux{tag}_{machine}" for tag in GLIBC_TAGS),
    )  # fmt: skip


def _pip(requirements: list[str], *arguments: str) -> None:
    subprocess.run(
        [sys.executable, "-m", "pip", "-q", *arguments, "--no-deps", "--require-hashes", "-r", "/dev/stdin"],
        input="\n".join(requirements), text=True, check=True, stdout=sys.stderr,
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
