"""Build the Dockerfile with buildah, on a base image made from Debian's packages. All tiers use the result.

No container registry is contacted. Layers are cached in ``$XDG_CACHE_HOME/antrea-py/container-image``.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import shutil
import ssl
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from runtime.version import VERSION

ROOT = Path(__file__).parents[2]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "antrea-py", "container-image")
UNPACKED = CACHE / "root"
NAME = f"registry.example/antrea-py:{VERSION}"
BASE = "localhost/debian:13"
# Older versions of mmdebstrap do not know that this release has security updates.
SOURCES = (
    "deb http://deb.debian.org/debian trixie main",
    "deb http://deb.debian.org/debian-security trixie-security main",
)
MAX_CACHED_IMAGES = 100  # every build adds a few intermediate images


def why_not() -> str | None:
    """Return the reason to skip the image's tests, or None."""
    if os.geteuid() != 0:
        return "the image is unpacked and its commands are run in a root of their own: run the tests as root"
    if not (shutil.which("buildah") and shutil.which("mmdebstrap")):
        return "the image is built with buildah and mmdebstrap: `tools/setup --kubernetes` installs them"
    return None


def archive() -> Path:
    """Return the image as `docker save` writes it, rebuilt if outdated. Raises CalledProcessError."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        target = CACHE / f"antrea-py-{_digest()}.tar"
        if not target.exists():
            for old in CACHE.glob("*.tar"):
                old.unlink()
            _build(CACHE / "new.tar")
            (CACHE / "new.tar").rename(target)
    return target


def run(*words: str | Path) -> str:
    """Run a build tool and return its output. Its mounts and child processes end with it."""
    isolated = ["unshare", "--mount", "--pid", "--mount-proc", "--kill-child"]
    done = subprocess.run([*isolated, *words], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode != 0:
        print(done.stdout[-3000:], done.stderr[-3000:], file=sys.stderr)
    done.check_returncode()
    return done.stdout.strip()


def _buildah(*words: str | Path) -> str:
    return run(
        "buildah", f"--root={CACHE}/storage", f"--runroot={CACHE}/run", "--storage-driver=overlay", *words
    )


def _build(target: Path) -> None:
    if len(_buildah("images", "--all", "--quiet").split()) > MAX_CACHED_IMAGES:
        _buildah("rmi", "--all", "--force")
    if BASE not in _buildah("images", "--format={{.Name}}:{{.Tag}}").split():
        _build_base()
    _buildah(
        "build",
        "--layers",
        "--pull-never",
        "--isolation=chroot",
        f"--build-arg=BASE={BASE}",
        f"--tag={NAME}",
        ROOT,
    )
    _buildah("push", NAME, f"docker-archive:{target}:{NAME}")


def _build_base() -> None:
    """Create a minimal Debian 13 image whose pip trusts the same CAs as this machine."""
    with tempfile.TemporaryDirectory() as scratch:
        Path(scratch).chmod(0o755)  # apt downloads as an unprivileged user
        root = Path(scratch, "root")
        excluded = [
            f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ("doc", "info", "locale", "man")
        ]
        run(
            "mmdebstrap", "--variant=apt", '--aptopt=Acquire::Retries "3"',
            '--aptopt=Acquire::Languages "none"',
            "--dpkgopt=force-unsafe-io", *excluded, "trixie", root, *SOURCES,
        )  # fmt: skip
        if certificates := os.environ.get("PIP_CERT") or ssl.get_default_verify_paths().cafile:
            shutil.copy(certificates, root / "etc/pip-ca.crt")
            (root / "etc/pip.conf").write_text("[global]\ncert = /etc/pip-ca.crt\ntimeout = 180\n")
        shutil.rmtree(root / "dev")  # the container runtime provides the devices
        (root / "dev").mkdir()
        Path(scratch, "Dockerfile").write_text("FROM scratch\nCOPY root /\n")
        _buildah("build", "--isolation=chroot", f"--tag={BASE}", scratch)


def unpack(source: Path, root: Path) -> None:
    """The image's file system, as a runtime makes it."""
    with tarfile.open(source) as saved:
        (manifest,) = json.load(saved.extractfile("manifest.json"))
        for layer in manifest["Layers"]:
            subprocess.run(["tar", "-x", "-C", root], input=saved.extractfile(layer).read(), check=True)
            for whiteout in list(root.rglob(".wh.*")):  # marks a file that the layer deletes
                deleted = whiteout.with_name(whiteout.name.removeprefix(".wh."))
                subprocess.run(["rm", "-rf", whiteout, deleted], check=True)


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


def context() -> list[str]:
    """Return the files and directories that .dockerignore admits to the build."""
    return [line[1:] for line in (ROOT / ".dockerignore").read_text().splitlines() if line.startswith("!")]


def _digest() -> str:
    digest = hashlib.sha256(NAME.encode())
    for name in ("Dockerfile", *context()):
        for path in (ROOT / name, *sorted((ROOT / name).rglob("*"))):
            if path.is_file() and path.parent.name != "__pycache__":
                digest.update(f"{path.relative_to(ROOT)}\0".encode() + path.read_bytes())
    return digest.hexdigest()[:16]


if __name__ == "__main__":
    print(archive())
