"""A machine with containerd, kubelet and kubeadm installed, whose disk survives a reboot."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path

from tests.cluster import cgroups, imagestore
from tests.cluster.lan import LAN
from tests.cluster.machine import PLACES, Machine
from tests.cluster.node import CONTAINERD
from tests.kubernetes import binaries

# kubeadm and kubelet neither see nor change the host's copies of these directories.
_PLACES = (*PLACES, "/etc/kubernetes", "/etc/containerd", "/var/lib/etcd", "/usr/libexec/kubernetes")
_OVERLAYS = ("/etc", "/usr/libexec", "/var/lib")
_PROGRAMS = "/run/bin"
_PATH = f"PATH={_PROGRAMS}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Node:
    def __init__(self, name: str, address: str, directory: Path, lan: LAN) -> None:
        self.name, self.address, self._directory = name, address, directory
        self._nameserver = lan.address  # kubelet and CoreDNS need one, although it does not respond
        self._power_on(lan)

    def prepare(self, archives: Sequence[Path]) -> None:
        """Configure a new machine for kubeadm, and import these images in addition to the common ones."""
        imagestore.fill(self.machine)
        self.write("/etc/containerd/config.toml", CONTAINERD)
        self.write("/etc/hosts", f"127.0.0.1 localhost\n{self.address} {self.name}\n")
        self.write("/etc/resolv.conf", f"nameserver {self._nameserver}\n")
        self.write("/etc/default/kubelet", f"KUBELET_EXTRA_ARGS=--cgroup-root={self._cgroup}\n")
        self._start_containerd()
        for archive in archives:
            self.run("ctr", "-n", "k8s.io", "images", "import", archive)

    def boot(self, lan: LAN) -> None:
        """Start a machine that has joined the cluster."""
        self._power_on(lan)
        self._start_containerd()
        self.run("systemctl", "start", "kubelet")

    def power_off(self) -> None:
        """Kill all processes. Mounts, /run, control groups and the network's state are lost."""
        self.machine.end()
        cgroups.remove(self._directory)

    def run(self, *command: str | Path) -> subprocess.CompletedProcess[str]:
        """Run a command without the caller's environment, which may name a kubeconfig or a proxy."""
        return self.machine.run("env", "--ignore-environment", _PATH, *command, timeout=900)

    def write(self, path: str, text: str) -> None:
        # The file may be a link that leads out of the machine's disk.
        self.machine.run("sh", "-euc", 'mkdir -p "${0%/*}"; rm -f "$0"; cat >"$0"', path, input=text)

    def _power_on(self, lan: LAN) -> None:
        self.machine = Machine(self.name, self._directory, _PLACES, _OVERLAYS)
        self._cgroup = cgroups.make(self._directory)
        lan.connect(self.machine, self.address)
        programs = [Path(__file__).with_name("systemctl"), *map(binaries.require, ("kubeadm", "kubelet"))]
        self.machine.shell(f'mkdir {_PROGRAMS}; ln -s "$@" {_PROGRAMS}', *map(str, programs))
        self.run("sysctl", "-w", "net.ipv4.ip_forward=1")

    def _start_containerd(self) -> None:
        self.machine.spawn("containerd", "containerd")
        self.machine.wait_for_success("ctr", "version")
