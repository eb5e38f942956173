"""Build stand-ins for the images that the suite names, from Debian packages and Go modules.

All images share one layer and differ only in the command that they start.
"""

from __future__ import annotations

from pathlib import Path

from tests.cluster import images, programs

PACKAGES = (
    "wget", "iperf3", "tcpdump", "arping", "ethtool", "mount", "netbase", "nginx", "openssh-server",
    "openssl", "prometheus", "clickhouse-server", "tzdata",
)  # fmt: skip
PROGRAMS = {
    "agnhost": programs.RAW_SCTP,
    "usr/libexec/agnhost": "agnhost",
    "coredns": "coredns",
    "collector": programs.COLLECTOR,
    "usr/bin/mcjoin": programs.MCJOIN,
}
FILES = Path(__file__).with_name("rootfs")
COMMANDS = {
    f"{images.SUITE}/agnhost:2.40": images.AGNHOST_COMMAND,
    "docker.io/antrea/toolbox:1.5-1": {"cmd": ["/agnhost", "pause"]},
    "docker.io/antrea/mcjoin:v2.9": {"cmd": ["mcjoin"]},
    "docker.io/antrea/nginx:1.21.6-alpine": {"cmd": ["nginx"]},
    "docker.io/antrea/ipfix-collector:v0.17.0": {"entrypoint": ["/collector"]},
    "docker.io/coredns/coredns:1.11.3": {"entrypoint": ["/coredns"]},
    "ghcr.io/atmoz/sftp/debian:latest": {"entrypoint": ["start-sftp"]},
}


def archives() -> list[Path]:
    """Return the one archive that holds all images. Raises as ``images.build`` does."""
    files = {
        str(path.relative_to(FILES)): path.read_bytes() for path in sorted(FILES.rglob("*")) if path.is_file()
    }
    return [images.build(COMMANDS, PROGRAMS | files, [*images.TOOLS, *PACKAGES])]
