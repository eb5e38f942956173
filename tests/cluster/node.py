"""A node: a machine with containerd and kubelet."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from tests.cluster import cgroups, images, imagestore, variant
from tests.cluster.controlplane import ControlPlane
from tests.cluster.lan import ipv6_of
from tests.cluster.machine import Machine
from tests.kubernetes import binaries

CONTAINERD = f"""\
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  restrict_oom_score_adj = true  # where lowering it is refused, runc fails
  sandbox_image = "{images.PAUSE}"
  enable_unprivileged_ports = true
  enable_unprivileged_icmp = true
"""
# kubelet's settings for a host that others use too: it may swap, be full, and have no limits to set.
SHARED_HOST = {
    "cgroupDriver": "cgroupfs",
    "failCgroupV1": False,
    "failSwapOn": False,
    "enforceNodeAllocatable": [],
    "localStorageCapacityIsolation": False,
    "imageGCHighThresholdPercent": 100,
    "evictionHard": {"memory.available": "100Mi"},
}


class Node:
    def __init__(self, name: str, address: str, control_plane: ControlPlane, directory: Path) -> None:
        self.name, self.address = name, address
        self.addresses = [address, ipv6_of(address)] if variant.DUAL_STACK else [address]
        self._plane = control_plane
        self.machine = Machine(name, directory)
        control_plane.connect(self.machine, address)

    def start(self, extra_images: Sequence[Path] = (), kube_proxy: bool = variant.KUBE_PROXY) -> None:
        directory = self.machine.directory
        imagestore.fill(self.machine, extra_images)
        (directory / "containerd.toml").write_text(CONTAINERD)
        self.machine.spawn("containerd", "containerd", "--config", directory / "containerd.toml")
        self.machine.wait_for_success("ctr", "version")
        configuration = directory / "kubelet.json"
        configuration.write_text(json.dumps(self._configuration()))
        keys = self._plane.keys
        kubeconfig = keys.user(directory / "kubeconfig", f"system:node:{self.name}", ["system:nodes"])
        self.machine.spawn(
            "kubelet", binaries.require("kubelet"), f"--config={configuration}", f"--kubeconfig={kubeconfig}",
            f"--hostname-override={self.name}", f"--node-ip={','.join(self.addresses)}",
        )  # fmt: skip
        if kube_proxy:
            self._start_kube_proxy()

    def _start_kube_proxy(self) -> None:
        """Return once it forwards. Its conntrack limit is off, because that belongs to the whole host."""
        plane = self._plane
        kubeconfig = plane.keys.user(self.machine.directory / "kube-proxy.conf", "system:kube-proxy")
        self.machine.spawn(
            "kube-proxy", binaries.require("kube-proxy"), f"--kubeconfig={kubeconfig}",
            f"--cluster-cidr={plane.pod_cidrs}", "--conntrack-max-per-core=0",
        )  # fmt: skip
        through_service = (f"--server=https://{plane.services[1]}", "--request-timeout=2s")
        self.machine.wait_for_success(*plane.command(*through_service, "get", "--raw", "/readyz"))

    def _configuration(self) -> dict[str, object]:
        keys = self._plane.keys
        keys.server(self.name, self.name, [self.name, self.address])
        resolver = self.machine.directory / "resolv.conf"
        resolver.write_text("options ndots:1\n")
        return {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {
                "anonymous": {"enabled": False},
                "webhook": {"enabled": True},
                "x509": {"clientCAFile": str(keys.directory / "ca.crt")},
            },
            "authorization": {"mode": "Webhook"},
            "tlsCertFile": str(keys.directory / f"{self.name}.crt"),
            "tlsPrivateKeyFile": str(keys.directory / f"{self.name}.key"),
            "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
            "clusterDNS": [self._plane.dns_address],
            "clusterDomain": "cluster.local",
            "resolvConf": str(resolver),
            "cgroupRoot": cgroups.make(self.machine.directory),
            "maxPods": 200,
            **SHARED_HOST,
        }
