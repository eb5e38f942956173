"""Set a cluster up as the suite expects it, and run one top-level test at a time in it."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import yaml

from tests.cluster import installation, programs
from tests.cluster.antrea import flowvisibility, outside, settings, standins
from tests.cluster.cluster import Cluster, bare
from tests.cluster.machine import Machine
from tests.cluster.suite import SuiteError
from tests.kubernetes import binaries

HERE = Path(__file__).parent
SYSTEM_NAMESPACES = "default,kube-system,kube-public,kube-node-lease"
CLUSTER_SCOPED = "acnp,clustergroups,egresses,externalippools,traceflows,bgppolicies,trafficcontrols"


@contextmanager
def start(program: Path, bridging: bool = False) -> Iterator[Bed]:
    """Start a cluster in encap or bridging mode, and the hosts around it. Raises as ``bare`` does."""
    values, network = (settings.BRIDGING, settings.BRIDGING_NETWORK) if bridging else ((), None)
    with bare(3, standins.archives(), network=network) as cluster:
        installation.route_pods(cluster.plane, cluster.nodes)  # with noSNAT, antctl's check needs the routes
        installation.install(cluster.plane, cluster.nodes, cluster.antctl_path, settings.GATES, values)
        _replace_shim(cluster)
        _imitate_kubeadm(cluster)
        if bridging:
            outside.route_vlans(cluster.plane.machine)
            yield Bed(cluster, program)
        else:
            with outside.web_server(cluster), outside.bgp_router(cluster) as router:
                _resolve_public_names(cluster)
                yield Bed(cluster, program, router)


def _replace_shim(cluster: Cluster) -> None:
    """Use a newer containerd shim for new Pods, in the nodes' mount namespaces only.

    The suite runs up to 150 probes at once. Debian's shim then completes about one per second in each Pod.
    """
    shim = programs.require(programs.SHIM)
    for node in cluster.nodes:
        node.machine.shell('mount --bind "$1" "$(command -v "$2")"', str(shim), programs.SHIM)


def _imitate_kubeadm(cluster: Cluster) -> None:
    """Make the first node look like a control plane node, and publish the cluster's domain."""
    node, role = cluster.nodes[0], "node-role.kubernetes.io/control-plane"
    cluster.kubectl("label", "--overwrite", "node", node.name, f"{role}=")
    cluster.kubectl("taint", "--overwrite", "node", node.name, f"{role}:NoSchedule")
    node.machine.spawn("port-6443", programs.require("agnhost"), "serve-hostname", "--port=6443")
    domain = "--from-literal=kubelet=clusterDomain: cluster.local"
    cluster.kubectl("-n", "kube-system", "create", "configmap", "kubelet-config", domain)


def _resolve_public_names(cluster: Cluster) -> None:
    entries = "".join(f"{address} {name}\n" for name, address in outside.HOSTS.items())
    corefile = (
        _read_config(cluster, "coredns")["Corefile"] + f"com:53 {{\nhosts /dev/null {{\n{entries}}}\n}}\n"
    )
    _write_config(cluster, "coredns", {"Corefile": corefile})
    _restart(cluster, "k8s-app=kube-dns")


def _read_config(cluster: Cluster, name: str) -> dict[str, str]:
    return dict(
        json.loads(cluster.kubectl("-n", "kube-system", "get", "configmap", name, "-o", "json"))["data"]
    )


def _write_config(cluster: Cluster, name: str, data: dict[str, str]) -> None:
    cluster.kubectl("-n", "kube-system", "patch", "configmap", name, "-p", json.dumps({"data": data}))


def _restart(cluster: Cluster, selector: str) -> None:
    cluster.kubectl("-n", "kube-system", "delete", "pods", "-l", selector)
    cluster.kubectl(
        "-n", "kube-system", "rollout", "status", "--timeout=500s", "deployments,daemonsets", "-l", selector
    )


class Bed:
    """A running cluster and the suite's compiled test program."""

    def __init__(self, cluster: Cluster, program: Path, *hosts: Machine) -> None:
        """The suite can run commands on the nodes and on ``hosts``."""
        self._cluster, self._program = cluster, program
        self._config = _read_config(cluster, "antrea-config")
        self._home = cluster.directory / "home"
        self._home.mkdir()
        for machine in (*hosts, *(node.machine for node in cluster.nodes)):
            (self._home / f"{machine.name}.pid").write_text(f"{machine.pid}\n")
        flowvisibility.write_manifests(self._home)
        self._add_agent_tools()

    def _add_agent_tools(self) -> None:
        """Add wget and a container antrea-ovs to agents, and write the manifest that the suite redeploys.

        The container only has OVS's tools: with the userspace datapath, OVS itself runs in another Pod.
        """
        cluster, manifest = self._cluster, self._home / "antrea.yml"
        agent = json.loads(
            cluster.kubectl("-n", "kube-system", "get", "daemonset/antrea-agent", "-o", "json")
        )
        agent["metadata"] = {key: agent["metadata"][key] for key in ("name", "namespace", "labels")}
        agent["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"] = "100%"
        pod = agent["spec"]["template"]["spec"]
        containers = pod["containers"]
        pod["volumes"].append({"name": "wget", "hostPath": {"path": str(HERE / "agent-wget")}})
        containers[0]["volumeMounts"].append({"name": "wget", "mountPath": "/usr/bin/wget", "readOnly": True})
        tools = {key: containers[0][key] for key in ("image", "imagePullPolicy", "volumeMounts")}
        idle = ["sh", "-c", "trap exit TERM; sleep infinity & wait"]
        containers[1:] = [{"name": "antrea-ovs", "command": idle, **tools}]
        manifest.write_text(json.dumps(agent))
        cluster.kubectl("apply", "-f", manifest)
        cluster.kubectl("rollout", "status", "--timeout=500s", "-f", manifest)

    def list_tests(self, pattern: str) -> list[str]:
        """Return the top-level tests that match. The program needs a cluster even for this."""
        output = self._home / "tests.txt"
        self._execute(output, f"-test.list={pattern}")
        text = output.read_text(errors="replace")
        tests = [line for line in text.splitlines() if line.startswith("Test") and line.isidentifier()]
        if not tests:
            raise SuiteError(f"no test matches {pattern!r}, or {self._program} did not start: {text[-1500:]}")
        return tests

    def run(self, test: str, subtests: str, skip: str, minutes: int, log: Path) -> None:
        """Run a top-level test. The suite saves the Pod logs of failures in the directory of ``log``."""
        self._reset(test)
        # Go splits a pattern at "|" before it splits at "/".
        levels = "/".join(f"({level})" for level in subtests.split("/"))
        self._execute(
            log, "-test.v=test2json", f"-test.run=^{test}$/{levels}", f"-test.skip={skip}",
            f"-test.timeout={minutes}m", f"-logs-export-dir={log.parent}", *settings.extra_flags(test),
        )  # fmt: skip

    def _reset(self, test: str) -> None:
        """Remove the objects and settings that the previous test left, and add those that ``test`` needs."""
        cluster, config = self._cluster, dict(self._config)
        agent = yaml.safe_load(config["antrea-agent.conf"])
        # This is the default, but the suite reads the key.
        agent.setdefault("antreaProxy", {})["defaultLoadBalancerMode"] = "nat"
        config["antrea-agent.conf"] = yaml.safe_dump(agent | settings.agent_settings(test))
        cluster.kubectl("-n", "kube-system", "scale", "deployment/antrea-controller", "--replicas=1")
        if _read_config(cluster, "antrea-config") != config:
            _write_config(cluster, "antrea-config", config)
            _restart(cluster, "component in (antrea-agent,antrea-controller)")
        cluster.kubectl("delete", CLUSTER_SCOPED, "--all")
        cluster.kubectl(
            "delete",
            "namespaces",
            "--wait=false",
            "-l",
            f"kubernetes.io/metadata.name notin ({SYSTEM_NAMESPACES})",
        )
        if test == "TestPrometheus":
            cluster.kubectl("apply", "-f", HERE / "manifests/prometheus.yaml")
            cluster.kubectl(
                "-n", "monitoring", "wait", "--for=condition=Ready", "--timeout=300s", "pod/prometheus"
            )

    def _execute(self, output: Path, *flags: str) -> None:
        """Run the program in the control plane's network namespace, which has no link to the host."""
        plane = self._cluster.plane
        environment = {
            "PATH": f"{HERE}:{binaries.require('kubectl').parent}:/usr/sbin:/usr/bin:/sbin:/bin",
            "HOME": str(self._home),
            "TMPDIR": str(self._home),
            "KUBECONFIG": str(plane.admin),
            "CONTROL_PLANE_NODE": self._cluster.nodes[0].name,
            "CONTROL_PLANE_FLAGS": json.dumps(
                [f"--cluster-cidr={plane.pod_cidrs}", f"--service-cluster-ip-range={plane.service_cidrs}"]
            ),
        }
        enter = ["nsenter", "--target", str(plane.machine.pid), "--net", "--"]
        with output.open("w") as file:
            subprocess.run(
                [*enter, self._program, *settings.FLAGS, f"-kind.kubeconfig={plane.admin}", *flags],
                cwd=self._home, env=environment, stdin=subprocess.DEVNULL, stdout=file, stderr=file,
                check=False,
            )  # fmt: skip
