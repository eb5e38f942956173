"""Build stand-ins for the images that the suite names, from Debian packages and Go modules.

All images share their layers and differ only in the command that they start.
"""

from __future__ import annotations

import fcntl
import hashlib
from pathlib import Path
from typing import Any

from tests.cluster import images, programs
from tests.deploy import image

PACKAGES = (
    "wget", "iperf3", "tcpdump", "arping", "ethtool", "mount", "netbase", "nginx", "openssh-server",
    "openssl", "prometheus", "clickhouse-server", "tzdata",
)  # fmt: skip
PROGRAMS = {
    "usr/bin/agnhost": "agnhost",
    "coredns": "coredns",
    "collector": programs.COLLECTOR,
}
FILES = Path(__file__).with_name("rootfs")
COMMANDS = {
    f"{images.SUITE}/agnhost:2.40": {"Entrypoint": ["/agnhost"], "Cmd": ["pause"]},
    "docker.io/antrea/toolbox:1.5-1": {"Cmd": ["/agnhost", "pause"]},
    "docker.io/antrea/nginx:1.21.6-alpine": {"Cmd": ["nginx"]},
    "docker.io/antrea/ipfix-collector:v0.17.0": {"Entrypoint": ["/collector"]},
    "docker.io/coredns/coredns:1.11.3": {"Entrypoint": ["/coredns"]},
    "ghcr.io/atmoz/sftp/debian:latest": {"Entrypoint": ["start-sftp"]},
}


def archives() -> list[Path]:
    """Return the image archives, building the missing ones. Raises as ``images.archives`` does."""
    directory = programs.directory() / "antrea"
    directory.mkdir(parents=True, exist_ok=True)
    files = {
        str(path.relative_to(FILES)): path.read_bytes() for path in sorted(FILES.rglob("*")) if path.is_file()
    }
    files["agnhost"] = programs.require(programs.RAW_SCTP).read_bytes()
    key = _digest(PACKAGES, PROGRAMS, images.TOOLS, COMMANDS, files)
    targets = {name: directory / f"{number}-{key}.tar" for number, name in enumerate(COMMANDS)}
    with (directory / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not all(target.exists() for target in targets.values()):
            for old in directory.glob("*.tar"):
                old.unlink()
            oci = image.script("build").oci
            members = [images.executable(name, content) for name, content in files.items()]
            layers = [_package_layer(directory), oci.Layer.of(members, "configuration", images.EPOCH)]
            for name, target in targets.items():
                config = {**COMMANDS[name], "Env": [images.PATH]}
                oci.Image(name, "amd64", images.EPOCH, layers, config).write(str(directory / "new"))
                (directory / "new").rename(target)
    return list(targets.values())


def _package_layer(directory: Path) -> Any:
    oci = image.script("build").oci
    cached = directory / f"{_digest(PACKAGES, PROGRAMS, images.TOOLS)}.layer"
    if cached.exists():
        return oci.Layer.read(cached.read_bytes(), "packages")
    for old in directory.glob("*.layer"):
        old.unlink()
    files = images.tool_files(directory / "debs", *PACKAGES)
    for path, program in PROGRAMS.items():
        files[path] = images.executable(path, programs.require(program).read_bytes())
    layer = oci.Layer.of([files[path] for path in sorted(files)], "packages", images.EPOCH)
    (directory / "new").write_bytes(layer.blob)
    (directory / "new").rename(cached)
    return layer


def _digest(*inputs: object) -> str:
    return hashlib.sha256(repr(inputs).encode()).hexdigest()[:12]
