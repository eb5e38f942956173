"""Whether this machine can carry a cluster, and everything that one is made of.

    python -m tests.cluster.prepare        get and build what is missing: Kubernetes, its suite, the images

All of it is kept in ``$XDG_CACHE_HOME/antrea-py``.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys

from tests.cluster import images, programs
from tests.deploy import helm
from tests.kubernetes import binaries

NEEDED = {
    "containerd": "containerd",
    "runc": "runc",
    "buildah": "buildah",
    "mmdebstrap": "mmdebstrap",
    "ip": "iproute2",
    "ethtool": "ethtool",
}  # and Debian's package


def why_not() -> str | None:
    """The sentence to skip the tier with, or None when the machine can carry it."""
    if os.geteuid() != 0:
        return "the cluster tier makes namespaces and runs containers, as root: run `make cluster` as root"
    for command, package in NEEDED.items():
        if shutil.which(command) is None:
            return (
                f"the cluster tier needs {command}: install Debian's {package} (`tools/setup --cluster` does)"
            )
    if not programs.present() and binaries.go() is None:
        return (
            "the cluster tier builds Kubernetes' suite with Go: `tools/setup --cluster` puts one into .venv"
        )
    return binaries.why_not(binaries.BUILT + binaries.OF_NODES, "cluster")


def prepare() -> None:
    """Whoever comes while something is built waits for it. Raises binaries.Unavailable."""
    binaries.provide(binaries.BUILT + binaries.OF_NODES)
    helm.require()
    try:
        images.archives()
    except (OSError, subprocess.CalledProcessError) as problem:
        raise binaries.Unavailable(f"the cluster's images cannot be made: {problem}") from problem
    programs.require(programs.SUITE)


if __name__ == "__main__":
    try:
        prepare()
    except binaries.Unavailable as problem:
        sys.exit(str(problem))
    print(programs.directory())
