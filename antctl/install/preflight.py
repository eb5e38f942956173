"""Check a cluster before installing, and choose its settings. All functions raise CommandError."""

from __future__ import annotations

import re
from collections import defaultdict
from typing import TypedDict

import msgspec

from antctl.errors import CommandError
from antctl.install import addresses
from antctl.install.existing import Existing, agent_pod_spec
from antctl.install.hosts import CONF_DIR
from antctl.install.settings import FILES, Settings
from antctl.kube.client import (
    AGENT,
    CONFIG,
    CORE,
    OLDEST_KUBERNETES,
    Kube,
    Object,
    Progress,
    abbreviate,
    annotation,
    containers,
    name_of,
)
from antctl.kube.pods import REBUILD, WRONG_ARCHITECTURE, NodeCommand, is_unreachable
from apis import networkplugins
from apis.antrea.migration import ClusterNetwork
from client.resources import EGRESSES

# GKE's own network, which Antrea's configuration precedes and replaces.
_GKE_FILES = ("10-containerd-net.conflist", "10-gke-ptp.conflist")

Reports = dict[str, Object]
"""The output of agent/container/inspect_node.py, by Node."""


class _EarlierReport(TypedDict):
    """The keys that every released image reports."""

    kernelDatapath: bool
    servicesWork: bool
    otherPlugins: dict[str, str]


class _Report(_EarlierReport, total=False):
    otherDevices: dict[str, str]
    version: str
    binDirs: list[str]
    confDir: str
    confDirIsLinked: bool  # whether it is another path of the directory that antctl has named
    missing: list[str]
    unchecked: list[str]
    overlaps: list[str]


class NodeCheckFailed(CommandError):
    """The check of the Nodes could not run, or has found a requirement missing."""


def parse_report(text: str) -> Object:
    try:
        return {"unchecked": ["CNI directories, kernel and ports"], **msgspec.json.decode(text, type=_Report)}
    except (msgspec.DecodeError, RecursionError) as error:
        raise CommandError(f"unexpected output {text[:100]!r} ({error})") from error


def check_version(kube: Kube) -> tuple[int, int]:
    """Return the major and minor version of Kubernetes."""
    text = kube.get("/version").get("gitVersion", "")
    if "antrea-lab" in text:
        raise CommandError("this is a lab, which antrea-lab manages: set KUBECONFIG to a real cluster")
    found = re.match(r"v(\d+)\.(\d+)", text)
    version = (int(found[1]), int(found[2])) if found else (0, 0)
    if version < OLDEST_KUBERNETES:
        major, minor = OLDEST_KUBERNETES
        raise CommandError(f"Kubernetes {text!r} is not supported: upgrade to {major}.{minor} or later")
    return version


def check_access(kube: Kube) -> None:
    """Fail before the first change if the user is not an administrator."""
    review = {"spec": {"resourceAttributes": {"verb": "*", "group": "*", "resource": "*"}}}
    if not kube.create("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", review)["status"]["allowed"]:
        raise CommandError("this changes CRDs and ClusterRoles: use a kubeconfig with the role cluster-admin")


def plugin_of(daemon_set: Object) -> str:
    """Return the name of the CNI plugin that a DaemonSet runs, or an empty string."""
    found = networkplugins.of_daemon_set(
        name_of(daemon_set), [each["name"] for each in containers(daemon_set)]
    )
    return found.name if found else ""


def check_network(kube: Kube) -> None:
    """Check that no known CNI plugin runs."""
    _reject_plugins(
        [
            f"{plugin} (DaemonSet {each['metadata']['namespace']}/{name_of(each)})"
            for each in kube.items("/apis/apps/v1/daemonsets")
            if (plugin := plugin_of(each))
        ]
    )
    check_k3s_flannel(kube.linux_nodes())


def check_k3s_flannel(nodes: list[Object]) -> None:
    """k3s runs Flannel in its own process. Flannel's annotations stay after it has been turned off."""
    arguments = {name_of(node): annotation(node, "k3s.io/node-args") for node in nodes}
    if any(re.search(r"flannel-backend\W+none", each) for each in arguments.values()):
        return
    annotated = (name_of(node) for node in nodes if annotation(node, networkplugins.FLANNEL_BACKEND))
    if names := [name for name in annotated if arguments[name]]:
        raise CommandError(
            f"found another CNI plugin: the Flannel inside k3s, on {abbreviate(names)}. Start its servers "
            "with --flannel-backend=none --disable-network-policy, and reboot the Nodes."
        )


def check_pod_cidrs(kube: Kube) -> None:
    if missing := [name_of(node) for node in kube.linux_nodes() if not node["spec"].get("podCIDR")]:
        raise CommandError(
            f"these Nodes have no Pod CIDR: {abbreviate(missing)}. Run kube-controller-manager with "
            "--allocate-node-cidrs and --cluster-cidr (with kubeadm: --pod-network-cidr)."
        )


def running_pods(kube: Kube) -> list[str]:
    """Return the Pods that use a Pod network, as NAMESPACE/NAME."""
    pods = kube.items("/api/v1/pods", fieldSelector="status.phase=Running")
    return [f"{p['metadata']['namespace']}/{name_of(p)}" for p in pods if not p["spec"].get("hostNetwork")]


def check_cni_files(reports: Reports, platform: str = "", conf_dir: str = CONF_DIR) -> None:
    """Check that no Node has another plugin's configuration or network devices."""
    files, devices = defaultdict(list), defaultdict(list)
    for node, report in reports.items():
        for file, plugin in report["otherPlugins"].items():
            if platform != "gke" or file not in _GKE_FILES:
                files[plugin, f"{report.get('confDir', conf_dir)}/{file}"].append(node)
        for plugin, device in report.get("otherDevices", {}).items():
            devices[plugin, f"the device {device}"].append(node)
    _reject_plugins(
        [f"{plugin} ({sign} on {abbreviate(nodes)})" for (plugin, sign), nodes in (files | devices).items()]
    )


def check_requirements(reports: Reports, progress: Progress) -> None:
    """Name everything that the agent would lack, and what the Nodes could not check."""
    for message, nodes in _by_message(reports, "unchecked").items():
        progress(f"Not checked on {abbreviate(nodes)}: {message}")
    if missing := _by_message(reports, "missing"):
        raise NodeCheckFailed(
            "Nodes lack what the agent needs. Nothing was changed."
            + "".join(f"\n  {abbreviate(nodes)}: {message}" for message, nodes in missing.items())
        )


def check_ranges(ranges: addresses.Ranges, is_fatal: bool, progress: Progress) -> None:
    """Check that no Pod or Service range contains the address of a Node or of an API server."""
    if not ranges.services:
        progress("Not checked: whether the Service range overlaps a host's network, because it is unknown")
    _report_overlaps(ranges.overlaps(), addresses.OVERLAP_REMEDY, is_fatal, progress)


def check_host_networks(reports: Reports, is_fatal: bool, progress: Progress) -> None:
    """Check that no device of a Node is in a network that overlaps a Pod or Service range."""
    if older := [node for node, report in reports.items() if "overlaps" not in report]:
        progress(f"Not checked on {abbreviate(older)}: overlapping networks, because the image is too old")
    found = [f"on {abbreviate(nodes)}, {text}" for text, nodes in _by_message(reports, "overlaps").items()]
    hint = " If the device is another network plugin's, delete it, or name it with antctl migrate --device."
    _report_overlaps(found, addresses.OVERLAP_REMEDY + (hint if is_fatal else ""), is_fatal, progress)


def _report_overlaps(found: list[str], remedy: str, is_fatal: bool, progress: Progress) -> None:
    if found and is_fatal:
        raise NodeCheckFailed(f"{abbreviate(found, 3)}. Nothing was changed. {remedy}")
    if found:
        progress(f"Warning: {abbreviate(found, 3)}. {remedy}")


def require_known_runtimes(reports: Reports) -> None:
    if unknown := [node for node, report in reports.items() if "confDir" not in report]:
        raise CommandError(
            f"antctl cannot restart Pods on {abbreviate(unknown)}: it needs containerd or CRI-O"
        )


def _by_message(reports: Reports, key: str) -> dict[str, list[str]]:
    nodes = defaultdict(list)
    for node, report in reports.items():
        for message in report.get(key, ()):
            nodes[message].append(node)
    return nodes


def _reject_plugins(plugins: list[str]) -> None:
    if plugins:
        raise CommandError(
            f"found another CNI plugin: {abbreviate(plugins)}. Replace it with antctl migrate, or "
            "keep it and add only network policies with --set trafficEncapMode=networkPolicyOnly."
        )


def check_ipsec_key(kube: Kube, settings: Settings) -> None:
    shared_key = str(settings.effective("ipsec.authenticationMode")).lower() == "psk"
    if settings.encryption == "ipsec" and shared_key and not kube.get(f"{CORE}/secrets/antrea-ipsec"):
        raise CommandError(
            "IPsec needs a key. Create it with: kubectl -n kube-system create secret generic antrea-ipsec "
            '--from-literal=psk="$(openssl rand -hex 32)"'
        )


def warn_about_egresses(kube: Kube, settings: Settings, progress: Progress) -> None:
    """Say that noEncap has a tunnel for Egress, and name the stored Egresses that have no Node."""
    if not settings.egress_in_no_encap:
        return
    progress(
        "With noEncap, Egress opens the tunnel port on every Node, and Pods send smaller packets. "
        "To turn it off, use --set featureGates.Egress=false"
    )
    stored = kube.items(EGRESSES.path())
    if idle := [name_of(each) for each in stored if not each.get("status", {}).get("egressNode")]:
        progress(
            "Warning: stored Egresses take effect with noEncap, and change the source address of their Pods: "
            f"{abbreviate(idle)}. Delete those that you do not want."
        )


def inspect_nodes(
    kube: Kube,
    image: str,
    existing: Existing,
    timeout: float,
    progress: Progress,
    settings: Settings | None = None,
    conf_dir: str = CONF_DIR,
    network: ClusterNetwork | None = None,
) -> Reports:
    """Run inspect_node on every reachable Node. This also pulls the image before any Pod is replaced."""
    nodes = kube.linux_nodes()
    if skipped := [name_of(node) for node in nodes if is_unreachable(node)]:
        progress(f"Skipping unreachable Nodes: {abbreviate(skipped)}")
    names = [name_of(node) for node in nodes if not is_unreachable(node)]
    progress(f"Checking {len(names)} Node(s) with the image {image}")
    stored = Settings(existing.get(CONFIG, {}).get("data", {}))
    environment = {"ANTREA_SETTINGS": (settings or stored).data()[FILES["agent"]], "CNI_CONF_DIR": conf_dir}
    if network:
        environment["ANTREA_CLUSTER_NETWORK"] = msgspec.json.encode(network).decode()
    if AGENT in existing:
        environment["ANTREA_INSTALLED_SETTINGS"] = stored.data()[FILES["agent"]] or "{}"
    secrets = agent_pod_spec(existing).get("imagePullSecrets", ())
    command = NodeCommand(
        image, ["inspect_node"], {"/host": "/"}, pull_secrets=secrets, environment=environment
    )
    results = command.run(kube, names, timeout)
    if results.full and AGENT in existing and not (network and network.plugin):
        progress(f"Not checked, because they have no room for another Pod: {abbreviate(results.full)}")
        results.errors = {node: error for node, error in results.errors.items() if node not in results.full}
    reports = {}
    for node, output in results.outputs.items():
        try:
            reports[node] = parse_report(output)
        except CommandError as error:
            results.errors[node] = str(error)
    if foreign := [node for node, error in results.errors.items() if WRONG_ARCHITECTURE in error]:
        raise CommandError(f"{image} cannot run on {abbreviate(foreign)}. Nothing was changed. {REBUILD}")
    if results.errors:
        raise NodeCheckFailed(
            f"the check failed on {abbreviate(list(results.errors))}: {next(iter(results.errors.values()))}. "
            "Nothing was changed. Use an image of this antctl's version that the Nodes can pull. "
            "For other causes, run kubectl -n kube-system get events."
        )
    return reports


def choose_datapath(settings: Settings, reports: Reports, progress: Progress, is_new: bool = True) -> None:
    """Check the effective datapath. Only a new installation that names none falls back to userspace."""
    missing = [node for node, report in reports.items() if not report["kernelDatapath"]]
    if not missing or settings.userspace:
        return
    reason = f"the kernel module openvswitch is missing on {abbreviate(missing)}"
    if settings.get("ovsDatapathType") or not is_new:
        raise CommandError(f"{reason}: install it, or use --set ovsDatapathType=netdev")
    progress(
        f"Warning: using the userspace datapath, because {reason}. Its throughput is about 3% of a Linux "
        "bridge's, and Pod traffic pauses when Open vSwitch restarts. Install the module for full speed, or "
        "speed it up with --set ovsDatapathType=netdev --set ovsAcceleration=segmentationOffload (or afxdp). "
        "See docs/operations/userspace-datapath.md."
    )
    settings.set("ovsDatapathType", "netdev")


def has_kube_proxy(kube: Kube) -> bool:
    """Whether a DaemonSet, static Pods or k3s run kube-proxy on every Node. A host's service is not seen."""
    nodes = kube.linux_nodes()
    for daemon_set in kube.items("/apis/apps/v1/daemonsets", fieldSelector="metadata.name=kube-proxy"):
        status = daemon_set.get("status", {})
        if not status.get("observedGeneration") or status["desiredNumberScheduled"] >= len(nodes):
            return True
    static = kube.items(f"{CORE}/pods", labelSelector="component=kube-proxy")
    covered = {pod["spec"].get("nodeName") for pod in static}
    k3s = {name_of(node): arguments for node in nodes if (arguments := annotation(node, "k3s.io/node-args"))}
    if not any("disable-kube-proxy" in arguments for arguments in k3s.values()):
        covered.update(k3s)
    return covered.issuperset(map(name_of, nodes))


def choose_service_proxy(kube: Kube, settings: Settings, reports: Reports, progress: Progress) -> None:
    """Replace kube-proxy if there is none. It may run outside a Pod, as in k3s, or may still be starting."""
    if not reports or any(report["servicesWork"] for report in reports.values()):
        return
    if has_kube_proxy(kube):
        return
    if settings.get("antreaProxy.proxyAll") is None:
        progress("Handling all Services in Antrea, because kube-proxy does not run on every Node")
        settings.set("antreaProxy.proxyAll", True)
    if not settings.get("kubeAPIServerOverride"):
        if not (urls := addresses.api_server_urls(kube)):
            raise CommandError(
                "without kube-proxy, Nodes need the API server's address: add --set kubeAPIServerOverride=https://HOST:PORT"
            )
        url = urls[0]
        progress(f"Nodes will reach the Kubernetes API at {url} (kubeAPIServerOverride)")
        settings.set("kubeAPIServerOverride", url)
