"""Create a cluster with `kubeadm init`, add Nodes with `kubeadm join`, and reboot it."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from tests.cluster.kubeadm import images
from tests.cluster.kubeadm.node import Node
from tests.cluster.lan import LAN
from tests.cluster.machine import Machine
from tests.cluster.node import SHARED_HOST
from tests.cluster.place import place
from tests.kubernetes import binaries

POD_SUBNET = "10.244.0.0/16"
_NETWORK = "172.30.0"
_KUBEADM = "kubeadm.k8s.io/v1beta4"
# These checks concern the host's kernel, processors and swap, which the tests cannot choose.
_IGNORED_CHECKS = "--ignore-preflight-errors=SystemVerification,NumCPU,Swap"
_PATCHES = "/etc/kubernetes/patches"
# Debian 12's etcd has neither /livez nor /readyz.
_ETCD_PROBES = {
    probe: {"httpGet": {"path": "/health"}} for probe in ("startupProbe", "livenessProbe", "readinessProbe")
}


def _configuration() -> list[dict[str, Any]]:
    """Return the documents for `kubeadm init --config`. With a version, kubeadm needs no internet access."""
    no_election = {"extraArgs": [{"name": "leader-elect", "value": "false"}]}  # a busy host loses Leases
    etcd_flags = [{"name": "unsafe-no-fsync", "value": "true"}]
    return [
        {"apiVersion": _KUBEADM, "kind": "InitConfiguration", "patches": {"directory": _PATCHES}},
        {
            "apiVersion": _KUBEADM,
            "kind": "ClusterConfiguration",
            "kubernetesVersion": f"v{images.version('kube-apiserver')}",
            "networking": {"podSubnet": POD_SUBNET},
            "etcd": {"local": {"imageTag": images.version("etcd"), "extraArgs": etcd_flags}},
            "dns": {"imageTag": f"v{images.version('coredns')}"},
            "controllerManager": no_election,
            "scheduler": no_election,
        },
        {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", **SHARED_HOST},
        {
            "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
            "kind": "KubeProxyConfiguration",
            "conntrack": {"maxPerCore": 0},  # the limit belongs to the whole host
        },
    ]


class Cluster:
    """The first Node runs the control plane. The administrator's commands run on the Nodes' gateway."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.kubeconfig = directory / "admin.conf"
        self.nodes: list[Node] = []
        self._start_gateway()

    def init(self) -> None:
        """Create the control plane's Node. Raises MachineError."""
        node = self._add("control-plane", [images.control_plane(), *images.add_ons()])
        node.write("/etc/kubernetes/kubeadm.yaml", yaml.safe_dump_all(_configuration()))
        patch = {"spec": {"containers": [{"name": "etcd", **_ETCD_PROBES}]}}
        node.write(f"{_PATCHES}/etcd.json", json.dumps(patch))
        done = node.run("kubeadm", "init", "--config=/etc/kubernetes/kubeadm.yaml", _IGNORED_CHECKS)
        print(done.stderr)
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(node.run("cat", "/etc/kubernetes/admin.conf").stdout)
        self._adapt_corefile()

    def join(self, name: str) -> None:
        """Add a worker Node with the command that kubeadm prints. Raises MachineError."""
        command = self.nodes[0].run("kubeadm", "token", "create", "--print-join-command").stdout.split()
        print(self._add(name, images.add_ons()).run(*command, _IGNORED_CHECKS).stderr)

    def reboot(self) -> None:
        """Cut the power of all machines, and start them again. Returns once the Kubernetes API is ready."""
        self.power_off()
        self._start_gateway()
        for node in self.nodes:
            node.boot(self._lan)
        self.gateway.wait_for_success(*self._kubectl("get", "--raw=/readyz"), seconds=600)

    def power_off(self) -> None:
        for node in self.nodes:
            node.power_off()
        self.gateway.end()

    def kubectl(self, *arguments: str | Path, **options: Any) -> str:
        """Return kubectl's output. Takes the options of ``Machine.run``."""
        return self.gateway.run(*self._kubectl(*arguments), **options).stdout

    def _kubectl(self, *arguments: str | Path) -> list[str | Path]:
        return [binaries.require("kubectl"), f"--kubeconfig={self.kubeconfig}", *arguments]

    def _start_gateway(self) -> None:
        self.gateway = Machine("gateway", self.directory / "gateway", places=())
        self._lan = LAN(self.gateway, f"{_NETWORK}.1")

    def _add(self, name: str, archives: list[Path]) -> Node:
        node = Node(name, f"{_NETWORK}.{10 + len(self.nodes)}", self.directory / name, self._lan)
        self.nodes.append(node)
        node.prepare(archives)
        return node

    def _adapt_corefile(self) -> None:
        """Remove the cache's option `disable`, which conda-forge's CoreDNS 1.8 rejects."""
        coredns = ("-n", "kube-system", "configmap/coredns")
        corefile = self.kubectl("get", *coredns, "-o", "jsonpath={.data.Corefile}")
        patch = {"data": {"Corefile": re.sub(r"(?m)^ *disable .*\n", "", corefile)}}
        self.kubectl("patch", *coredns, "-p", json.dumps(patch))


@contextmanager
def created() -> Iterator[Cluster]:
    """Yield a cluster of one Node without a Pod network. Everything ends with the block."""
    with place() as directory:
        cluster = Cluster(directory)
        try:
            cluster.init()
            yield cluster
        finally:
            cluster.power_off()
