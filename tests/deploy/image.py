"""The container image and its parts, which are kept between runs."""

from __future__ import annotations

import fcntl
import hashlib
import importlib.util
import json
import os
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from types import ModuleType

ROOT = Path(__file__).parents[2]
PARTS = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "antrea-py", "image")
UNPACKED = PARTS.with_name("built-image") / "root"
NAME = "registry.example/antrea-py:0.1.0"
SOURCES = (
    "agent", "aggregator", "antctl", "apis", "apiserver", "client", "computation", "controller", "deploy",
    "lab", "openapi", "runtime", "tools",
)  # fmt: skip


def script(name: str) -> ModuleType:
    """A script of deploy/image as a module."""
    spec = importlib.util.spec_from_file_location(name, ROOT / "deploy" / "image" / f"{name}.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def why_not() -> str | None:
    """The sentence to skip the image's tests with, or None."""
    if os.geteuid() != 0:
        return "the image is unpacked and its commands are run in a root of their own: run the tests as root"
    if not script("fetch").complete(PARTS):
        return f"{PARTS} does not hold what the image is made of: `tools/setup --kubernetes` fetches it"
    return None


def build(target: Path, *options: str | Path) -> None:
    """In a network namespace without a link. Raises CalledProcessError."""
    command = [sys.executable, ROOT / "deploy/image/build.py", PARTS, target, "--name", NAME]
    subprocess.run(["unshare", "--net", *command, *options], check=True)


def archive() -> Path:
    """One for all tiers, made anew when something that goes into it is another. Raises CalledProcessError."""
    directory = PARTS.with_name("built-image")
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        subprocess.run([sys.executable, ROOT / "deploy/image/fetch.py", PARTS], check=True)
        target = directory / f"antrea-py-{_digest()}.tar"
        if not target.exists():
            for old in directory.glob("*.tar"):
                old.unlink()
            build(directory / "new.tar", "--cache", directory)
            (directory / "new.tar").rename(target)
    return target


def unpack(source: Path, root: Path) -> None:
    """The image's file system, as a runtime makes it."""
    with tarfile.open(source) as layout:

        def read(name: str) -> bytes:
            member = layout.extractfile(name.replace("sha256:", "blobs/sha256/"))
            assert member is not None
            return member.read()

        manifest = json.loads(read(json.loads(read("index.json"))["manifests"][0]["digest"]))
        for layer in manifest["layers"]:
            blob = read(layer["digest"])
            assert len(blob) == layer["size"]
            flags = "-xz" if layer["mediaType"].endswith("gzip") else "-x"
            subprocess.run(["tar", flags, "-C", root], input=blob, check=True)


def keep_unpacked() -> None:
    """Brings ``UNPACKED`` up to date, for a guest kernel, in which that would take minutes."""
    source = archive()
    with (source.parent / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (stamp := UNPACKED / f".{source.stem}").exists():
            shutil.rmtree(UNPACKED, ignore_errors=True)
            UNPACKED.mkdir()
            unpack(source, UNPACKED)
            stamp.touch()


def _digest() -> str:
    digest = hashlib.sha256(f"{sys.version} {(PARTS / 'fetched').stat().st_mtime_ns}".encode())
    sources = sorted(path for folder in SOURCES for path in (ROOT / folder).rglob("*"))
    for path in [ROOT / "pyproject.toml", ROOT / "README.md", ROOT / "LICENSE", *sources]:
        if path.is_file() and path.parent.name != "__pycache__" and ROOT / "deploy/helm" not in path.parents:
            digest.update(f"{path.relative_to(ROOT)}\0".encode() + path.read_bytes())
    return digest.hexdigest()[:16]
