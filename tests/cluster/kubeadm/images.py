"""Build the images that kubeadm would pull from registry.k8s.io, under the same names."""

from __future__ import annotations

import functools
import re
import subprocess
from pathlib import Path

from tests.cluster import images, programs
from tests.kubernetes import binaries

REGISTRY = "registry.k8s.io"
CONTROL_PLANE = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
# Debian's packages are only extracted, so the alternatives that select iptables-nft are missing.
_IPTABLES = {
    f"usr/sbin/{family}{command}": f'#!/bin/sh\nexec {family}-nft{command} "$@"\n'.encode()
    for family in ("iptables", "ip6tables")
    for command in ("", "-save", "-restore")
}


@functools.cache
def version(program: str) -> str:
    """Return a program's version, such as 1.34.3. Raises binaries.Unavailable."""
    path = programs.require(program) if program == "coredns" else binaries.require(program)
    output = subprocess.check_output([path, "--version"], text=True)
    return re.findall(r"\d+\.\d+\.\d+", output)[0]


def control_plane() -> Path:
    """Return the archive for the static Pods."""
    names = [f"{REGISTRY}/{program}:v{version(program)}" for program in CONTROL_PLANE]
    names.append(f"{REGISTRY}/etcd:{version('etcd')}")
    files = {f"usr/local/bin/{program}": binaries.require(program) for program in (*CONTROL_PLANE, "etcd")}
    return images.build({name: {} for name in names}, files, ["libc6"])


def add_ons() -> list[Path]:
    """Return the archives of kube-proxy and CoreDNS."""
    return [
        images.build(
            {f"{REGISTRY}/kube-proxy:v{version('kube-proxy')}": {}},
            {"usr/local/bin/kube-proxy": binaries.require("kube-proxy"), **_IPTABLES},
            ["dash", "iptables", "nftables"],
        ),
        images.build(
            {f"{REGISTRY}/coredns/coredns:v{version('coredns')}": {"entrypoint": ["/coredns"]}},
            {"coredns": "coredns"},
        ),
    ]
