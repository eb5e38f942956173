"""A Node in a virtual machine. Its only network is a tap device on the control plane's bridge."""

from __future__ import annotations

import json
import shlex
from dataclasses import dataclass
from pathlib import Path

from tests.cluster.controlplane import ControlPlane
from tests.cluster.machine import MachineError
from tests.support.waiting import wait_until
from tests.vm import disks

TIMEOUT = 900  # seconds; an emulated machine is at least ten times slower than its host
NETWORKD, NETWORK_MANAGER = "systemd-networkd", "NetworkManager"
# The second line only saves the emulator's time.
KERNEL_ARGUMENTS = (
    "root=/dev/vda rw console=ttyS0 quiet no_timer_check tsc=reliable nowatchdog "
    "mitigations=off norandmaps init_on_alloc=0 cryptomgr.notests"
)
UNUSED_UNITS = ["apt-daily.timer", "apt-daily-upgrade.timer", "e2scrub_reap", "modprobe@drm", "user@0"]
KUBELET_UNIT = """\
[Unit]
After=containerd.service
[Service]
ExecStart=/usr/local/bin/kubelet --config=/etc/kubernetes/kubelet.json \
--kubeconfig=/etc/kubernetes/kubelet.conf --node-ip={address} --housekeeping-interval=60s
Restart=always
[Install]
WantedBy=multi-user.target
"""
# QEMU's -icount makes the guest's clock count instructions, so that kubelet's probes and all other timeouts
# hold on a slow or busy host. Certificates and heartbeats need the real date, which the hardware clock has.
DATE_UNIT = """\
[Service]
ExecStart=/bin/busybox sh -c 'while :; do hwclock --hctosys --utc; sleep 5; done'
[Install]
WantedBy=multi-user.target
"""
# The only change to the package's configuration, as in the Kubernetes documentation.
SYSTEMD_CGROUPS = """
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"
  options = {SystemdCgroup = true}
"""
NETWORK_FILES = {
    NETWORKD: (
        "etc/systemd/network/10-node.network",
        "[Match]\nPermanentMACAddress={mac}\n[Network]\nAddress={address}/24\nGateway={router}\n",
    ),
    NETWORK_MANAGER: (
        "etc/NetworkManager/system-connections/node.nmconnection",
        "[connection]\nid=node\ntype=ethernet\n[ethernet]\nmac-address={mac}\n"
        "[ipv4]\nmethod=manual\naddress1={address}/24,{router}\n[ipv6]\nmethod=link-local\n",
    ),
}


@dataclass
class Guest:
    number: int
    release: str  # Debian's code name
    network_manager: str
    plane: ControlPlane

    def __post_init__(self) -> None:
        self.name = f"node-{self.number}"
        self.address = str(self.plane.network[10 + self.number])
        self.mac = f"52:54:00:00:00:1{self.number}"
        self.directory = self.plane.machine.directory / self.name

    def start(self, container_images: Path) -> None:
        """Power the machine on. It ends with the control plane, and its console is in that machine's logs."""
        host, system, root = self.plane.machine, self.directory / "system.raw", disks.root(self.release)
        self.directory.mkdir()
        host.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.directory / "ssh")
        units = {
            "disable": [NETWORK_MANAGER, NETWORKD, "firewalld"],
            "enable": ["date", "kubelet", self.network_manager],
            "mask": UNUSED_UNITS,
        }
        disks.write_system(system, self.release, self._files(root), units)
        host.shell('ip tuntap add "$1" mode tap; ip link set "$1" master nodes up', self.name)
        host.spawn(
            self.name, "qemu-system-x86_64", "-accel", "tcg,tb-size=1024", "-cpu", "Nehalem", "-m", "2560",
            "-icount", "shift=0", "-rtc", "clock=host",
            "-nodefaults", "-display", "none", "-serial", "stdio", "-device", "virtio-rng-pci",
            "-kernel", root / "vmlinuz", "-initrd", root / "initrd.img", "-append", KERNEL_ARGUMENTS,
            "-drive", f"file={system},format=raw,if=virtio,cache=unsafe",
            "-drive", f"file={container_images},format=raw,if=virtio,snapshot=on",
            "-netdev", f"tap,id=net,ifname={self.name},script=no,downscript=no",
            "-device", f"virtio-net-pci,netdev=net,mac={self.mac},romfile=",
        )  # fmt: skip

    def _files(self, root: Path) -> dict[str, str]:
        keys, containerd = self.plane.keys, "etc/containerd/config.toml"
        authority = keys.directory / "ca.crt"  # kubeconfigs refer to it, so the guest has it at the same path
        kubelet = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {"x509": {"clientCAFile": str(authority)}},
            "cgroupDriver": "systemd",
            "clusterDNS": [self.plane.dns_address],
            "clusterDomain": "cluster.local",
            "runtimeRequestTimeout": "10m",
        }
        network_file, network = NETWORK_FILES[self.network_manager]

        def kubeconfig(user: str, *groups: str) -> str:
            return keys.user(self.directory / "kubeconfig", user, groups).read_text()

        return {
            "etc/hostname": self.name,
            "etc/hosts": f"127.0.0.1 localhost\n::1 localhost\n{self.address} {self.name}\n",
            "etc/machine-id": "",
            "etc/resolv.conf": "",
            "etc/fstab": "/dev/vda / ext4 defaults 0 0\n/dev/vdb /var/lib/containerd ext4 defaults 0 0\n",
            "etc/sysctl.d/k8s.conf": "net.ipv4.ip_forward=1\n",
            "etc/systemd/system/date.service": DATE_UNIT,
            "root/.ssh/authorized_keys": (self.directory / "ssh.pub").read_text(),
            network_file: network.format(mac=self.mac, address=self.address, router=self.plane.address),
            containerd: (root / containerd).read_text() + SYSTEMD_CGROUPS,
            "etc/systemd/system/kubelet.service": KUBELET_UNIT.format(address=self.address),
            "etc/kubernetes/kubelet.json": json.dumps(kubelet),
            "etc/kubernetes/kubelet.conf": kubeconfig(f"system:node:{self.name}", "system:nodes"),
            "etc/kubernetes/kube-proxy.conf": kubeconfig("system:kube-proxy"),
            str(authority.relative_to("/")): authority.read_text(),
        }

    def shell(self, script: str, *arguments: str) -> str:
        """Run a script as root and return its output. Raises MachineError."""
        options = {
            "StrictHostKeyChecking": "no", "UserKnownHostsFile": "/dev/null", "LogLevel": "error",
            "BatchMode": "yes", "ConnectTimeout": 60, "ServerAliveInterval": 20,
            # A handshake takes seconds, so one connection is kept.
            "ControlMaster": "auto", "ControlPath": f"/run/{self.name}.ssh", "ControlPersist": "yes",
        }  # fmt: skip
        return self.plane.machine.run(
            "ssh", "-F", "none", "-i", self.directory / "ssh", *(f"-o{k}={v}" for k, v in options.items()),
            f"root@{self.address}", shlex.join(["sh", "-euc", script, "sh", *arguments]), timeout=TIMEOUT,
        ).stdout  # fmt: skip

    def boot_id(self) -> str:
        """Return the ID of the boot that kubelet last reported. Raises MachineError before it registers."""
        return self.plane.kubectl("get", "node", self.name, "-o", "jsonpath={.status.nodeInfo.bootID}")

    def wait_for_boot(self, previous_id: str = "") -> None:
        def has_booted() -> bool:
            self.plane.machine.still_runs()
            try:
                return self.boot_id() not in ("", previous_id) and self.shell("echo up") == "up\n"
            except MachineError:
                return False

        wait_until(has_booted, lambda: self.plane.machine.log(self.name), timeout=TIMEOUT, interval=3)

    def reboot(self) -> None:
        """Reset the machine without stopping its services, and wait for kubelet."""
        previous_id = self.boot_id()
        self.shell("sync; (sleep 1; systemctl reboot --force --force) >/dev/null 2>&1 &")
        self.wait_for_boot(previous_id)
