"""The images that the nodes run, as archives: the project's, made as docs/install.md says, and the suite's.

No registry is asked: deploy/image makes an archive from files, and so the suite's images are made of the
programs that upstream's have, and Debian's packages for the tools that cases call in them.
"""

from __future__ import annotations

import fcntl
import hashlib
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.cluster import programs
from tests.deploy import image
from tests.kubernetes.keys import Keys

SUITE = "registry.k8s.io/e2e-test-images"
PAUSE = "registry.k8s.io/pause:3.10.1"
AGNHOST = f"{SUITE}/agnhost:2.56"
REGRESSION = f"{SUITE}/regression-issue-74839:1.2"
# Names that the suite has for images whose tools agnhost's has, too.
ALSO = {
    AGNHOST: (f"{SUITE}/jessie-dnsutils:1.7", f"{SUITE}/busybox:1.37.0-1"),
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
Members = dict[str, tuple[tarfile.TarInfo, bytes | None]]


def archives() -> list[Path]:
    """All of them, made if they are missing. Raises binaries.Unavailable, OSError and CalledProcessError."""
    target = programs.directory() / "images"
    target.mkdir(parents=True, exist_ok=True)
    with (target / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        return [*_suite(target), image.archive()]


def of_policy_suite() -> Path:
    """The agnhost that the suite of network-policy-api names. Its Pods would not start without SCTP sockets,
    so tests/kubernetes/go/rawsctp stands in front of it. Raises as ``archives`` does."""
    name, target = f"{SUITE}/agnhost:2.45", programs.directory() / "policyapi"
    files: Members = {}
    if not (target / _file_name(name)).exists():
        target.mkdir(parents=True, exist_ok=True)
        files = tool_files(target / "debs")
        for path, program in (("agnhost", programs.RAW_SCTP), ("usr/bin/agnhost", "agnhost")):
            files[path] = executable(path, programs.require(program).read_bytes())
    return _write(target, name, files, "agnhost")


def _suite(target: Path) -> Iterator[Path]:
    yield _write(target, PAUSE, {}, "pause")
    yield _write(target, REGRESSION, {}, "regression-issue-74839")
    archive = target / _file_name(AGNHOST)
    if not archive.exists():
        _write(target, AGNHOST, tool_files(programs.directory() / "debs"), "agnhost", "coredns")
    yield archive


def tool_files(debs: Path, *more: str) -> Members:
    """Return the files of ``TOOLS`` and of ``more`` Debian packages, which are downloaded into ``debs``."""
    image.script("fetch").fetch_packages(debs, [*TOOLS, *more])
    files: Members = image.script("build").debian(sorted(debs.glob("*.deb")))
    files["usr/bin/nc"] = _link("usr/bin/nc", "nc.openbsd")
    files.setdefault("usr/bin/wget", executable("usr/bin/wget", WGET))
    files["agnhost-2"] = _link("agnhost-2", "agnhost")
    with tempfile.TemporaryDirectory() as scratch:  # `agnhost porter` serves with what lies beside it
        Keys(Path(scratch, "keys"), "https://localhost", ["localhost", "127.0.0.1"])
        for kind in ("crt", "key"):
            files[f"localhost.{kind}"] = executable(
                f"localhost.{kind}", Path(scratch, "keys", f"server.{kind}").read_bytes()
            )
    return files


def _write(target: Path, name: str, files: Members, *commands: str) -> Path:
    """``commands`` lie in the image's root; the first is what it starts."""
    archive = target / _file_name(name)
    if not archive.exists():
        for old in target.glob(f"{archive.name.rpartition('-')[0]}*"):
            old.unlink()
        for command in commands:
            files.setdefault(command, executable(command, programs.require(command).read_bytes()))
        config: dict[str, Any] = {"Entrypoint": [f"/{commands[0]}"], "Env": [PATH]}
        if commands[0] == "agnhost":
            config["Cmd"] = ["pause"]
        oci = image.script("build").oci
        layer = oci.Layer.of([files[key] for key in sorted(files)], name, EPOCH)
        scratch = archive.with_suffix(".new")
        oci.Image(name, "amd64", EPOCH, [layer], config).write(str(scratch))
        scratch.rename(archive)
    return archive


def _file_name(name: str) -> str:
    """Another one whenever this module is another: it says what is in the images."""
    made_by = hashlib.sha256(Path(__file__).read_bytes()).hexdigest()[:8]
    return f"{name.rpartition('/')[2].replace(':', '-')}-{made_by}.tar"


def executable(name: str, content: bytes) -> tuple[tarfile.TarInfo, bytes]:
    info = tarfile.TarInfo(name)
    info.size, info.mode = len(content), 0o755
    return info, content


def _link(name: str, target: str) -> tuple[tarfile.TarInfo, None]:
    info = tarfile.TarInfo(name)
    info.type, info.linkname = tarfile.SYMTYPE, target
    return info, None
