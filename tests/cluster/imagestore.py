"""containerd's directory with all images in it. It is made once; each node gets one of its own from it within
a second, as links to the same files: nobody writes to an archive or to the layers of an image."""

from __future__ import annotations

import fcntl
import hashlib
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.cluster import images, programs
from tests.cluster.machine import Machine

CONTAINERD = Path("/var/lib/containerd")
DATABASES = "*/*.db"  # these are written to


def fill(node: Machine, extra_images: Sequence[Path] = ()) -> None:
    """Before the node's containerd starts. Raises what ``images.archives`` raises, and MachineError."""
    target = node.directory / f"disk{CONTAINERD}"
    parent = programs.directory() / "containerd"
    parent.mkdir(exist_ok=True)
    with (parent / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        # Each node needs its own: another checkout's cluster can replace the store between two nodes.
        scratch = node.directory.with_name(f"images-{node.directory.name}")
        store = _store([*images.archives(), *extra_images], parent, scratch)
        subprocess.run(["cp", "--archive", "--link", f"{store}/.", target], check=True)
    for database in target.glob(DATABASES):
        copy = database.with_suffix(".new")
        shutil.copy2(database, copy)
        copy.replace(database)


def _store(archives: list[Path], parent: Path, scratch: Path) -> Path:
    version = subprocess.run(["containerd", "--version"], capture_output=True, check=True).stdout
    key = hashlib.sha256(repr((archives, images.ALSO)).encode() + version).hexdigest()[:16]
    if not (parent / key).exists():
        for old in parent.glob("[!.]*"):
            shutil.rmtree(old)
        unpack(archives, scratch, images.ALSO).rename(parent / key)
    return parent / key


def unpack(archives: list[Path], directory: Path, tags: Mapping[str, Sequence[str]] = {}) -> Path:
    """Import the archives with a temporary containerd in ``directory``, and return its root directory."""
    machine = Machine("images", directory)
    try:
        machine.spawn("containerd", "containerd")
        machine.wait_for_success("ctr", "version")
        for archive in archives:
            machine.run("ctr", "-n", "k8s.io", "images", "import", archive)
        for name, others in tags.items():
            machine.run("ctr", "-n", "k8s.io", "images", "tag", name, *others)
    finally:
        machine.end()
    return directory / f"disk{CONTAINERD}"
