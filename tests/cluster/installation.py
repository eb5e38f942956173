"""Install the project with antctl from a wheel, and follow docs/get-started/helm.md afterwards."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from agent.container.install_cni import has_datapath
from tests.cluster import variant
from tests.cluster.controlplane import ADDRESS, ControlPlane
from tests.cluster.node import Node
from tests.deploy import helm
from tests.deploy.image import NAME
from tests.docs.pages import code

MANIFESTS = Path(__file__).with_name("manifests")
API = f"https://{ADDRESS}:6443"
REPOSITORY, _, TAG = NAME.rpartition(":")
VALUES: dict[str, Any] = {
    "image": {"repository": REPOSITORY, "tag": TAG},
    "ovs": {"datapathType": "netdev"},
}
if not variant.KUBE_PROXY:
    VALUES |= {"kubeAPIServerOverride": API, "antreaProxy": {"proxyAll": True}}


def follow(heading: str, plane: ControlPlane, directory: Path, **values: Any) -> str:
    """A section of docs/get-started/helm.md, with more values; what it prints."""
    directory.mkdir(exist_ok=True)
    return plane.machine.shell(helm.script(heading, directory, plane.admin, VALUES | values))


def wait_for_nodes(plane: ControlPlane, nodes: list[Node]) -> None:
    """Return once the Nodes can run Pods on the host's network."""
    # Where the machine is busy, the node authorizer hears of new Pods late, and kubelets cannot report them.
    plane.kubectl(
        "create", "clusterrolebinding", "nodes", "--clusterrole=system:node", "--group=system:nodes"
    )
    for node in nodes:
        plane.kubectl("wait", "--for=jsonpath={.spec.podCIDR}", "--timeout=300s", f"node/{node.name}")
    plane.machine.wait_for_success(*plane.command("-n", "kube-system", "get", "serviceaccount/default"))


def install(
    plane: ControlPlane,
    nodes: list[Node],
    antctl: Path,
    gates: Mapping[str, bool] = {},
    settings: Sequence[str] = (),
) -> None:
    """Over when all of it is ready, the cluster's DNS as well."""
    arguments = code("get-started/install.md", "Install with antctl")[0].split()[1:]
    arguments += [f"--set=featureGates.{name}={str(on).lower()}" for name, on in gates.items()]
    arguments += [f"--set={setting}" for setting in settings]
    if has_datapath():  # the tests need the userspace datapath, which antctl would not choose here
        arguments.append("--set=ovsDatapathType=netdev")
    done = plane.machine.run(antctl, *arguments, f"--kubeconfig={plane.admin}", check=False, timeout=1500)
    print(done.stderr, done.stdout)
    done.check_returncode()
    start_dns(plane, nodes)
    # antctl has waited for its own workloads.
    plane.kubectl("-n", "kube-system", "rollout", "status", "--timeout=600s", "deployment/coredns")


def start_dns(plane: ControlPlane, nodes: list[Node]) -> None:
    """Create CoreDNS without waiting for it, and add the control plane's routes to Pods."""
    dns = (MANIFESTS / "dns.yaml").read_text().replace("10.96.0.10", plane.dns_address)
    plane.kubectl("apply", "-f", "-", input=dns)
    route_pods(plane, nodes)


def route_pods(plane: ControlPlane, nodes: list[Node]) -> None:
    for node in nodes:
        pods = plane.kubectl("get", "node", node.name, "-o", "jsonpath={.spec.podCIDRs[*]}").split()
        # kube-apiserver is on no node, and is asked to reach Pods all the same.
        for cidr, address in zip(pods, node.addresses, strict=True):
            plane.machine.run("ip", "route", "replace", cidr, "via", address)
