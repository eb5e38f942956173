"""The machine ``cp``: the nodes' network, etcd, and Kubernetes' control plane. Nobody else can reach them."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import ip_network
from pathlib import Path

from tests.cluster import variant
from tests.cluster.lan import LAN
from tests.cluster.machine import Machine
from tests.kubernetes import binaries
from tests.kubernetes.keys import Keys

ADDRESS = "172.30.0.1"  # of the first cluster, on the nodes' network
ETCD = "http://127.0.0.1:2379"
SERVER_NAMES = (
    "127.0.0.1", "localhost",
    "kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local",
)  # fmt: skip
AUDIT_POLICY = """\
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules: [{level: Metadata, users: ["system:serviceaccount:kube-system:antrea-agent"]}]
"""


class ControlPlane:
    def __init__(
        self, directory: Path, index: int = 0, node_grace_period: str = "50s", network: str | None = None
    ) -> None:
        """Different ``index`` values give disjoint address ranges. ``network`` overrides the nodes' /24."""
        self.network = ip_network(network or f"172.30.{index}.0/24")
        self.pods = ip_network(f"10.{10 + index}.0.0/16")
        self.services = ip_network(f"10.{96 + index}.0.0/16")
        self.pod_cidrs, self.service_cidrs = str(self.pods), str(self.services)  # as flags take them
        if variant.DUAL_STACK:
            self.pod_cidrs += f",fd00:10:{10 + index}::/56"
            self.service_cidrs += f",fd00:10:{96 + index}::/112"
        self.address, self.dns_address = str(self.network[1]), str(self.services[10])
        names = (self.address, str(self.services[1]), *SERVER_NAMES)
        self.keys = Keys(directory / "keys", f"https://{self.address}:6443", names)
        self.admin = self.keys.user(directory / "admin.kubeconfig", "kubernetes-admin", ["system:masters"])
        self.machine = Machine("cp", directory / "cp")
        self.audit_log = self.machine.directory / "audit.jsonl"  # the requests of the agents
        self._lan = LAN(self.machine, self.address)
        self._start_storage()
        self._start_apiserver()
        self.machine.wait_for_success(*self.command("get", "--raw", "/readyz"))
        self._start_controllers(node_grace_period)

    def _start_storage(self) -> None:
        self.machine.spawn(
            "etcd", binaries.require("etcd"), "--data-dir", self.machine.directory / "etcd",
            "--listen-client-urls", ETCD, "--advertise-client-urls", ETCD, "--unsafe-no-fsync",
            "--listen-peer-urls", "http://127.0.0.1:2380", "--log-level", "warn",
        )  # fmt: skip

    def _start_apiserver(self) -> None:
        keys = self.keys.directory
        self.keys.client("kubelet-client", "kube-apiserver-kubelet-client", ["system:masters"])
        audit_policy = self.machine.directory / "audit-policy.yaml"
        audit_policy.write_text(AUDIT_POLICY)
        flags = {
            "audit-policy-file": audit_policy,
            "audit-log-path": self.audit_log,
            "etcd-servers": ETCD,
            "advertise-address": self.address,
            "service-cluster-ip-range": self.service_cidrs,
            "tls-cert-file": keys / "server.crt",
            "tls-private-key-file": keys / "server.key",
            "client-ca-file": keys / "ca.crt",
            "kubelet-client-certificate": keys / "kubelet-client.crt",
            "kubelet-client-key": keys / "kubelet-client.key",
            "kubelet-preferred-address-types": "InternalIP",
            "authorization-mode": "Node,RBAC",
            "enable-admission-plugins": "NodeRestriction",
            "service-account-issuer": "https://kubernetes.default.svc.cluster.local",
            "service-account-key-file": keys / "sa.key",
            "service-account-signing-key-file": keys / "sa.key",
            "requestheader-client-ca-file": keys / "front-proxy-ca.crt",
            "requestheader-allowed-names": "front-proxy-client",
            "requestheader-username-headers": "X-Remote-User",
            "requestheader-group-headers": "X-Remote-Group",
            "requestheader-extra-headers-prefix": "X-Remote-Extra-",
            "proxy-client-cert-file": keys / "front-proxy-client.crt",
            "proxy-client-key-file": keys / "front-proxy-client.key",
            "enable-aggregator-routing": "true",
            "allow-privileged": "true",
        }
        self._start("kube-apiserver", flags)

    def _start_controllers(self, node_grace_period: str) -> None:
        keys = self.keys.directory
        as_admin = {
            "kubeconfig": self.admin,
            "authentication-kubeconfig": self.admin,
            "authorization-kubeconfig": self.admin,
            "leader-elect": "false",
        }
        flags = {
            "use-service-account-credentials": "true",
            "service-account-private-key-file": keys / "sa.key",
            "root-ca-file": keys / "ca.crt",
            "cluster-signing-cert-file": keys / "ca.crt",
            "cluster-signing-key-file": keys / "ca.key",
            "node-monitor-grace-period": node_grace_period,
            "allocate-node-cidrs": "true",
            "cluster-cidr": self.pod_cidrs,
            "service-cluster-ip-range": self.service_cidrs,
        }
        self._start("kube-controller-manager", as_admin | flags)
        self._start("kube-scheduler", as_admin)

    def _start(self, program: str, flags: dict[str, str | Path]) -> None:
        arguments = [f"--{key}={value}" for key, value in flags.items()]
        self.machine.spawn(program, binaries.require(program), *arguments)

    def command(self, *arguments: str | Path) -> tuple[str | Path, ...]:
        return binaries.require("kubectl"), f"--kubeconfig={self.admin}", *arguments

    def kubectl(
        self, *arguments: str | Path, input: str | None = None, check: bool = True, timeout: float = 600
    ) -> str:
        """What it prints. Raises MachineError where it fails, unless ``check`` is off."""
        done = self.machine.run(*self.command(*arguments), input=input, check=check, timeout=timeout)
        return done.stdout

    @contextmanager
    def talk(self, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        """kubectl with pipes for its input and output."""
        process = self.machine.popen(*self.command(*arguments))
        try:
            yield process
        finally:
            process.kill()
            process.wait()

    def connect(self, node: Machine, address: str) -> None:
        """A node gets eth0, with an address on the nodes' network."""
        self._lan.connect(node, address)
