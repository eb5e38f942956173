"""Build the guests' disks from Debian's packages. They are cached in ``$XDG_CACHE_HOME/antrea-py/vm``."""

from __future__ import annotations

import fcntl
import hashlib
import shutil
import sys
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path

from tests.cluster import images, imagestore
from tests.deploy import image
from tests.kubernetes import binaries

CACHE = image.CACHE.with_name("vm")
PACKAGES = (
    "linux-image-amd64", "initramfs-tools", "systemd-sysv", "udev", "dbus", "apparmor", "kmod", "procps",
    "containerd", "runc", "iptables", "nftables", "ipset", "conntrack", "iproute2", "ethtool",
    "network-manager", "ufw", "firewalld", "openssh-server", "busybox-static", "tcpdump",
)  # fmt: skip
# A small initramfs is much quicker to build and to unpack under emulation.
INITRAMFS = """\
mkdir -p "$1/etc/initramfs-tools/conf.d" "$1/usr/share/initramfs-tools/modules.d"
echo MODULES=list >"$1/etc/initramfs-tools/conf.d/guest"
printf '%s\\n' virtio_pci virtio_blk crc32c_generic ext4 >"$1/usr/share/initramfs-tools/modules.d/guest"
echo '/dev/vda / ext4 defaults 0 0' >"$1/etc/fstab"
"""
BUSYBOX = "registry.example/busybox:1"
SANDBOXES = ("registry.k8s.io/pause:3.6", "registry.k8s.io/pause:3.8")  # defaults of containerd 1.6 and 1.7
WHO = b'#!/bin/busybox sh\necho\necho "$HOSTNAME saw $REMOTE_ADDR"\n'


def root(release: str) -> Path:
    """Return a directory with an unconfigured installation of this Debian release."""

    def build(target: Path) -> None:
        excluded = [f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ("doc", "locale", "man")]
        merged = ["--hook-dir=/usr/share/mmdebstrap/hooks/merged-usr"] if release == "bookworm" else []
        image.run(
            "mmdebstrap", "--variant=apt", f"--include={','.join(PACKAGES)}", '--aptopt=Acquire::Retries "3"',
            "--dpkgopt=force-unsafe-io", *excluded, *merged, f"--essential-hook={INITRAMFS}", release, target,
        )  # fmt: skip

    return _cached(release, (PACKAGES, INITRAMFS), build)


def write_system(
    target: Path, release: str, files: Mapping[str, str], units: Mapping[str, list[str]]
) -> None:
    """Write a system disk with kubelet, kube-proxy and ``files``. ``units`` is keyed by systemctl's verbs."""
    with tempfile.TemporaryDirectory(dir=target.parent) as scratch:
        tree = Path(scratch, "root")
        image.run("cp", "--archive", "--link", root(release), tree)
        for program in ("kubelet", "kube-proxy"):
            shutil.copy(binaries.require(program), tree / "usr/local/bin")
        for name, text in files.items():
            path = tree / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.unlink(missing_ok=True)  # it is a link to the cache
            path.touch(0o600 if path.suffix == ".nmconnection" else 0o644)
            path.write_text(text)
        for verb, names in units.items():
            image.run("systemctl", f"--root={tree}", verb, *names)
        _pack(tree, target)


def container_images() -> Path:
    """Return a disk for /var/lib/containerd. The images are unpacked here, because a guest takes minutes."""
    idle = {"cmd": ["/bin/busybox", "sleep", "infinity"]}
    files = {"www/cgi-bin/who": WHO, "www/large": bytes(2**20)}
    archives = [
        images.build(dict.fromkeys((BUSYBOX, *SANDBOXES), idle), files, ["busybox-static"]),
        image.archive(),
    ]

    def build(target: Path) -> None:
        _pack(imagestore.unpack(archives, target.with_name("machine")), target)

    return _cached("images", archives, build)


def _pack(tree: Path, target: Path) -> None:
    image.run("mke2fs", "-q", "-t", "ext4", "-E", "lazy_itable_init=0", "-d", tree, target, "8G")


def _cached(name: str, inputs: object, build: Callable[[Path], None]) -> Path:
    CACHE.mkdir(parents=True, exist_ok=True)
    target = CACHE / name / hashlib.sha256(repr(inputs).encode()).hexdigest()[:12]
    with (CACHE / f".{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not target.exists():
            print(f"building {target}", file=sys.stderr, flush=True)
            shutil.rmtree(target.parent, ignore_errors=True)
            target.parent.mkdir()
            with tempfile.TemporaryDirectory(dir=target.parent) as scratch:
                build(Path(scratch, "new"))
                Path(scratch, "new").rename(target)
    return target
