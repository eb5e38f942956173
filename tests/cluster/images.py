"""Build the archives of the images that the Nodes run.

No registry is contacted: the suites' images are made from upstream's programs and Debian's packages.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import tempfile
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from apiserver.issuing import create_authority, issue
from tests.cluster import programs
from tests.deploy import image

SUITE = "registry.k8s.io/e2e-test-images"
PAUSE = "registry.k8s.io/pause:3.10.1"
AGNHOST = f"{SUITE}/agnhost:2.56"
REGRESSION = f"{SUITE}/regression-issue-74839:1.2"
# The case "invalid conntrack state bug" needs BusyBox's nc, which closes its side of a connection first. The
# server confuses a client's connections, and a client that closes last answers that mistake with a reset.
BUSYBOX = f"{SUITE}/busybox:1.37.0-1"
BUSYBOX_SHELL = b'#!/bin/busybox sh\nexec /bin/busybox sh "$@"\n'  # the static build's shell runs all applets
# Names that the suite has for images whose tools agnhost's has, too.
ALSO = {
    AGNHOST: (f"{SUITE}/jessie-dnsutils:1.7",),
    PAUSE: ("registry.k8s.io/pause:3.10",),
}
EPOCH = 1767225600
PATH = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
TOOLS = [
    "base-files", "bash", "dash", "coreutils", "curl", "netcat-openbsd", "iproute2", "bind9-dnsutils",
    "iputils-ping", "grep", "sed", "mawk", "procps", "hostname", "libc-bin", "usr-is-merged", "iperf",
    "findutils",
]  # fmt: skip
# Upstream's image has busybox's wget.
WGET = b"""#!/bin/sh
while [ $# -gt 1 ]; do case $1 in -T) limit=$2; shift 2;; -O) shift 2;; *) shift;; esac; done
exec curl -s -m "${limit:-10}" "$1"
"""
# Packages are only extracted, so these replace the work of their maintainer scripts.
DIRECTORIES = ("usr/bin", "usr/sbin", "usr/lib", "usr/lib64", "usr/local/bin")
LINKS = {
    "bin": "usr/bin", "sbin": "usr/sbin", "lib": "usr/lib", "lib64": "usr/lib64",
    "usr/bin/awk": "mawk", "usr/bin/nc": "nc.openbsd", "agnhost-2": "agnhost",
}  # fmt: skip
ETC = {
    "passwd": "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/nonexistent:/bin/false\n",
    "group": "root:x:0:\nnogroup:x:65534:\n",
    "nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
}
EXTRACT = """for package in "$0"/*.deb; do
    dpkg-deb --fsys-tarfile "$package" |
        tar -x -C "$1" --keep-directory-symlink --exclude=./usr/share/{doc,info,lintian,locale,man}
done"""
AGNHOST_COMMAND = {"entrypoint": ["/agnhost"], "cmd": ["pause"]}
Commands = dict[str, dict[str, list[str]]]  # the "entrypoint" and "cmd" of each image, by its name
Files = Mapping[str, str | bytes | Path]


def archives() -> list[Path]:
    """Return the archives that every cluster needs. Raises as ``build`` does."""
    regression = "regression-issue-74839"
    return [
        build({PAUSE: {"entrypoint": ["/pause"]}}, {"pause": "pause"}),
        build({REGRESSION: {"entrypoint": [f"/{regression}"]}}, {regression: regression}),
        build({AGNHOST: AGNHOST_COMMAND}, {"agnhost": "agnhost", "coredns": "coredns"}, TOOLS),
        build({BUSYBOX: {"cmd": ["sh"]}}, {"usr/bin/sh": BUSYBOX_SHELL}, ["busybox-static"]),
        image.archive(),
    ]


def of_policy_suite() -> Path:
    """Return network-policy-api's agnhost. Its Pods need SCTP, so tests/kubernetes/go/rawsctp wraps it."""
    files = {"agnhost": programs.RAW_SCTP, "usr/bin/agnhost": "agnhost"}
    return build({f"{SUITE}/agnhost:2.45": AGNHOST_COMMAND}, files, TOOLS)


def build(commands: Commands, files: Files, packages: Sequence[str] = ()) -> Path:
    """Return an archive of images with the same files, rebuilt if the arguments or this module change.

    ``files`` maps each path to its content, to a file to copy, or to a name for ``programs.require``.
    Raises binaries.Unavailable, OSError and CalledProcessError.
    """
    cache = programs.directory() / "images"
    cache.mkdir(parents=True, exist_ok=True)
    stem = next(iter(commands)).rpartition("/")[2].replace(":", "-")
    archive = cache / f"{stem}-{_digest(commands, files, packages, Path(__file__).read_bytes())}.tar"
    with (cache / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not archive.exists():
            for old in cache.glob(f"{stem}-*.tar"):
                old.unlink()
            with tempfile.TemporaryDirectory(dir=cache) as scratch:
                root = Path(scratch, "root")
                if packages:
                    add_tools(root, packages)
                for path, each in files.items():
                    source = programs.require(each) if isinstance(each, str) else each
                    _add(root / path, source.read_bytes() if isinstance(source, Path) else source)
                _commit(root, commands, Path(scratch)).rename(archive)
    return archive


def _commit(root: Path, commands: Commands, scratch: Path) -> Path:
    """Turn ``root`` into an OCI archive. Use private storage: the product's build prunes its own."""
    buildah = partial(
        image.run, "buildah", f"--root={scratch}/storage", f"--runroot={scratch}/run", "--storage-driver=vfs"
    )
    container = buildah("from", "scratch")
    image.run("cp", "--archive", "--link", f"{root}/.", buildah("mount", container))
    for name, command in commands.items():
        options = [f"--{key}={json.dumps(command.get(key, []))}" for key in ("entrypoint", "cmd")]
        buildah("config", f"--env={PATH}", *options, container)
        # With a fixed timestamp, all images share one layer.
        buildah("commit", f"--timestamp={EPOCH}", container, f"oci:{scratch}/oci:{name}")
    image.run("tar", "-cf", scratch / "new.tar", "-C", scratch / "oci", ".")
    return scratch / "new.tar"


def add_tools(root: Path, packages: Sequence[str]) -> None:
    """Extract Debian packages with all their dependencies, and add the files that the suites expect."""
    debs = programs.directory() / "debs" / _digest(packages)
    (debs / "partial").mkdir(parents=True, exist_ok=True)
    if not any(Path("/var/lib/apt/lists").glob("*_Packages*")):
        image.run("apt-get", "update")
    image.run(
        "apt-get", "install", "-y", "--download-only", "--no-install-recommends", "-oDebug::NoLocking=1",
        "-oDir::State::status=/dev/null", f"-oDir::Cache::archives={debs}", "-oAPT::Sandbox::User=root",
        *packages,
    )  # fmt: skip
    for name in DIRECTORIES:
        (root / name).mkdir(parents=True)
    for name, target in LINKS.items():
        (root / name).symlink_to(target)
    _add(root / "usr/bin/wget", WGET)  # Debian's package replaces it, if requested
    image.run("bash", "-eo", "pipefail", "-c", EXTRACT, debs, root)
    for name, text in ETC.items():
        _add(root / "etc" / name, text.encode(), 0o644)
    pair = issue(create_authority("porter-ca"), "localhost", names=["localhost", "127.0.0.1"])
    _add(root / "localhost.crt", pair.certificate)  # for `agnhost porter`
    _add(root / "localhost.key", pair.key)


def _add(path: Path, content: bytes, mode: int = 0o755) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)  # a package's absolute link would lead out of the image
    path.write_bytes(content)
    path.chmod(mode)


def _digest(*inputs: object) -> str:
    return hashlib.sha256(repr(inputs).encode()).hexdigest()[:12]
