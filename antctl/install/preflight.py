"""Check a cluster before installing, and choose its settings. All functions raise CommandError."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from contextlib import suppress

import yaml

from antctl.checks.cluster import OLDEST
from antctl.errors import CommandError
from antctl.install.existing import Existing, agent_pod_spec
from antctl.install.kube import CORE, Kube, Object, Progress, abbreviate, name_of
from antctl.install.pods import NodeCommand, is_unreachable
from antctl.install.settings import Settings
from antctl.lookup import url_of

# Plugins that are not listed here are found by their files on the Nodes.
_CNI_DAEMON_SETS = {
    "aws-node": "Amazon VPC CNI",
    "calico-node": "Calico",
    "canal": "Canal",
    "cilium": "Cilium",
    "kindnet": "kindnet",
    "kube-flannel-ds": "Flannel",
    "kube-ovn-cni": "Kube-OVN",
    "ovnkube-node": "OVN-Kubernetes",
    "weave-net": "Weave Net",
}

Reports = dict[str, Object]
"""The output of agent/container/inspect_node.py, by Node."""


def check_version(kube: Kube) -> tuple[int, int]:
    """Return the major and minor version of Kubernetes."""
    text = kube.get("/version").get("gitVersion", "")
    if "antrea-lab" in text:
        raise CommandError("this is a lab, which antrea-lab manages: set KUBECONFIG to a real cluster")
    found = re.match(r"v(\d+)\.(\d+)", text)
    version = (int(found[1]), int(found[2])) if found else (0, 0)
    if version < OLDEST:
        raise CommandError(
            f"Kubernetes {text!r} is not supported: upgrade to {OLDEST[0]}.{OLDEST[1]} or later"
        )
    return version


def check_access(kube: Kube) -> None:
    """Fail before the first change if the user is not an administrator."""
    review = {"spec": {"resourceAttributes": {"verb": "*", "group": "*", "resource": "*"}}}
    if not kube.create("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", review)["status"]["allowed"]:
        raise CommandError("this changes CRDs and ClusterRoles: use a kubeconfig with the role cluster-admin")


def check_network(kube: Kube) -> None:
    """Check that no known CNI plugin runs."""
    _reject_plugins(
        [
            f"{plugin} (DaemonSet {each['metadata']['namespace']}/{name_of(each)})"
            for each in kube.items("/apis/apps/v1/daemonsets")
            if (plugin := _CNI_DAEMON_SETS.get(name_of(each)))
        ]
    )


def check_pod_cidrs(kube: Kube) -> None:
    if missing := [name_of(node) for node in kube.linux_nodes() if not node["spec"].get("podCIDR")]:
        raise CommandError(
            f"these Nodes have no Pod CIDR: {abbreviate(missing)}. Run kube-controller-manager with "
            "--allocate-node-cidrs and --cluster-cidr (with kubeadm: --pod-network-cidr)."
        )


def check_cni_files(reports: Reports) -> None:
    nodes = defaultdict(list)
    for node, report in reports.items():
        for file, plugin in report["otherPlugins"].items():
            nodes[file, plugin].append(node)
    _reject_plugins(
        [
            f"{plugin} (/etc/cni/net.d/{file} on {abbreviate(names)})"
            for (file, plugin), names in nodes.items()
        ]
    )


def _reject_plugins(plugins: list[str]) -> None:
    if plugins:
        raise CommandError(
            f"found another CNI plugin: {abbreviate(plugins)}. Remove it first (docs/migrate.md), or "
            "keep it and add only network policies with --set trafficEncapMode=networkPolicyOnly."
        )


def check_ipsec_key(kube: Kube, settings: Settings) -> None:
    shared_key = str(settings.effective("ipsec.authenticationMode")).lower() == "psk"
    if settings.encryption == "ipsec" and shared_key and not kube.get(f"{CORE}/secrets/antrea-ipsec"):
        raise CommandError(
            "IPsec needs a key. Create it with: kubectl -n kube-system create secret generic antrea-ipsec "
            '--from-literal=psk="$(openssl rand -hex 32)"'
        )


def inspect_nodes(kube: Kube, image: str, existing: Existing, timeout: float, progress: Progress) -> Reports:
    """Run inspect_node on every reachable Node. This also pulls the image before any Pod is replaced."""
    nodes = kube.linux_nodes()
    if skipped := [name_of(node) for node in nodes if is_unreachable(node)]:
        progress(f"Skipping unreachable Nodes: {abbreviate(skipped)}")
    names = [name_of(node) for node in nodes if not is_unreachable(node)]
    progress(f"Checking {len(names)} Node(s) with the image {image}")
    mounts = {"/host/etc/cni/net.d": "/etc/cni/net.d", "/lib/modules": "/lib/modules"}
    pull_secrets = agent_pod_spec(existing).get("imagePullSecrets", ())
    results = NodeCommand(image, ["inspect_node"], mounts, pull_secrets=pull_secrets).run(
        kube, names, timeout
    )
    reports = {}
    for node, output in results.outputs.items():
        try:
            reports[node] = json.loads(output)
        except ValueError:
            results.errors[node] = f"unexpected output {output[:100]!r}"
    if results.errors:
        raise CommandError(
            f"the check failed on {abbreviate(list(results.errors))}: {next(iter(results.errors.values()))}. "
            "Nothing was changed. Use an image of this antctl's version that the Nodes can pull, "
            "or add --skip-node-checks."
        )
    return reports


def choose_datapath(settings: Settings, reports: Reports, progress: Progress) -> None:
    missing = [node for node, report in reports.items() if not report["kernelDatapath"]]
    if not missing or settings.userspace:
        return
    reason = f"the kernel module openvswitch is missing on {abbreviate(missing)}"
    if settings.get("ovsDatapathType"):
        raise CommandError(f"{reason}: install it, or use --set ovsDatapathType=netdev")
    progress(f"Using the userspace datapath, because {reason}")
    settings.set("ovsDatapathType", "netdev")


def choose_service_proxy(kube: Kube, settings: Settings, reports: Reports, progress: Progress) -> None:
    """Replace kube-proxy if there is none. It may run outside a Pod, as in k3s, or may still be starting."""
    if not reports or any(report["servicesWork"] for report in reports.values()):
        return
    if kube.items("/apis/apps/v1/daemonsets", fieldSelector="metadata.name=kube-proxy"):
        return
    if settings.get("antreaProxy.proxyAll") is None:
        progress("Handling all Services in Antrea, because the cluster has no kube-proxy")
        settings.set("antreaProxy.proxyAll", True)
    if not settings.get("kubeAPIServerOverride"):
        url = _api_server_url(kube)
        progress(f"Nodes will reach the Kubernetes API at {url} (kubeAPIServerOverride)")
        settings.set("kubeAPIServerOverride", url)


def _api_server_url(kube: Kube) -> str:
    """Prefer the address that kubeadm gives to joining Nodes. The user's kubeconfig may name a local port."""
    with suppress(LookupError, TypeError, yaml.YAMLError):
        published = kube.get("/api/v1/namespaces/kube-public/configmaps/cluster-info")["data"]["kubeconfig"]
        return str(yaml.safe_load(published)["clusters"][0]["cluster"]["server"])
    with suppress(LookupError, TypeError):
        found = kube.get("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes")
        return url_of(found["endpoints"][0]["addresses"][0], found["ports"][0]["port"])
    raise CommandError(
        "without kube-proxy, Nodes need the API server's address: add --set kubeAPIServerOverride=https://HOST:PORT"
    )
