"""Compute the objects of an installation from its settings, and write them to the cluster."""

from __future__ import annotations

import hashlib
import json

from antctl.errors import CommandError
from antctl.install import handover, platforms, versions
from antctl.install.existing import INSTALLED_SPEC, Existing, is_managed
from antctl.install.hosts import HOSTS, Hosts
from antctl.install.settings import FILES, Settings
from antctl.kube import manifests
from antctl.kube.client import (
    AGENT,
    AGGREGATOR,
    AGGREGATOR_CONFIG,
    CHECKSUM,
    CONFIG,
    CONTROLLER,
    OVS,
    WORKLOADS,
    Kube,
    Object,
    annotation,
    containers,
    name_of,
    path_of,
)
from antctl.kube.merge import merge
from runtime.version import VERSION

# The memory request of antrea-ovs with AF_XDP. The Helm chart computes the same.
OVS_MIB, AFXDP_PORT_MIB, AFXDP_UPLINKS = 128, 84, 1


def build(
    image: str,
    settings: Settings,
    existing: Existing,
    *,
    flows: bool,
    admission_policies: bool = True,
    hosts: Hosts | None = None,
) -> dict[str, Object]:
    """Return the objects by API path, in the order in which to apply them. Raises CommandError."""
    settings.validate()
    hosts = hosts or Hosts.read(existing)
    replicas = {
        path: existing[path]["spec"]["replicas"] for path in (CONTROLLER, AGGREGATOR) if path in existing
    }
    enabled = {
        manifests.HIGH_AVAILABILITY: replicas.get(CONTROLLER, 1) > 1,
        manifests.EGRESS_AWS: bool(settings.get("egressAWS.enable", "controller")),
        manifests.STARTUP_TAINT: bool(settings.get("removeStartupTaint", "controller")),
        manifests.NODE_IPAM: settings.allocates_pod_cidrs,
        manifests.SECONDARY_NETWORK: settings.alpha_gate("SecondaryNetwork"),
        manifests.POD_RANGES: settings.encryption != "none",
        manifests.NFT_OWNER: bool(settings.get("protectNFTables")),
        manifests.SURICATA: settings.alpha_gate("L7NetworkPolicy"),
        manifests.BGP_SPEAKER: settings.alpha_gate("BGPPolicy"),
        manifests.IPSEC: settings.encryption == "ipsec",
        manifests.CERTIFICATES: settings.signs_certificates,
        manifests.WIREGUARD: settings.encryption == "wireguard",
        manifests.CHAINING: settings.chained,
        manifests.USERSPACE: settings.userspace,
        manifests.FLOWS: flows or AGGREGATOR in existing,
    }
    objects = manifests.load([manifests.CRDS, manifests.BASE, *(p for p in manifests.OPTIONAL if enabled[p])])
    files = objects[CONFIG]["data"] = settings.data()
    objects[CONFIG]["metadata"]["annotations"] = {versions.ANNOTATION: VERSION, HOSTS: hosts.to_json()}
    platforms.configure_agent(hosts.platform, settings, objects[AGENT]["spec"]["template"]["spec"])
    if settings.get("ovsAcceleration") == "afxdp":
        ports = settings.effective("afxdpMaxPods") + AFXDP_UPLINKS
        containers(objects[OVS])[0]["resources"]["requests"]["memory"] = (
            f"{OVS_MIB + AFXDP_PORT_MIB * ports}Mi"
        )
    if AGGREGATOR_CONFIG in objects:
        objects[AGGREGATOR_CONFIG]["data"] |= existing.get(AGGREGATOR_CONFIG, {}).get("data", {})
    configuration = {
        AGENT: files[FILES["agent"]] + files["antrea-cni.conflist"],
        CONTROLLER: files[FILES["controller"]],
    }
    for path in objects.keys() & WORKLOADS:
        workload = objects[path]
        own = {container["name"] for container in containers(workload)}
        _keep_edits(workload, existing.get(path))
        for container in containers(workload):
            if container["name"] in own:
                _configure_container(container, image, settings)
        if path in replicas:
            workload["spec"]["replicas"] = max(1, replicas[path])
        if path in configuration:
            annotations = workload["spec"]["template"]["metadata"].setdefault("annotations", {})
            annotations[CHECKSUM] = hashlib.sha256(configuration[path].encode()).hexdigest()
    # After the merge, so that an earlier antctl keeps the directories as edits when it rolls back.
    hosts.mount_into(objects[AGENT]["spec"]["template"]["spec"])
    return {
        path: objects[path]
        for path in sorted(objects, key=lambda path: path in WORKLOADS)
        if admission_policies or not objects[path]["kind"].startswith("ValidatingAdmissionPolicy")
    }


def _configure_container(container: Object, image: str, settings: Settings) -> None:
    container["image"] = image
    component = container["name"].removeprefix("antrea-")
    for port in container.get("ports", ()):
        if component in FILES and port.get("name") == "api":
            port["containerPort"] = settings.effective("apiPort", component) or port["containerPort"]
            if "hostPort" in port:  # a default of Kubernetes before 1.28
                port["hostPort"] = port["containerPort"]


def _keep_edits(workload: Object, live: Object | None) -> None:
    """Record the workload's packaged spec, and carry over the user's edits of the live one."""
    metadata, packaged = workload["metadata"], json.dumps(workload["spec"], separators=(",", ":"))
    if live and is_managed(live):
        try:
            previous = json.loads(annotation(live, INSTALLED_SPEC))
        except ValueError as error:
            raise CommandError(
                f"the annotation {INSTALLED_SPEC} of {name_of(live)} is not JSON: "
                "remove it, and add --take-ownership"
            ) from error
        workload["spec"] = merge(previous, workload["spec"], live["spec"])
        for field in ("labels", "annotations"):
            metadata[field] = live["metadata"].get(field, {}) | metadata.get(field, {})
    metadata.setdefault("annotations", {})[INSTALLED_SPEC] = packaged


def apply(kube: Kube, objects: dict[str, Object], existing: Existing) -> None:
    """Write the objects, and delete those of parts that are disabled. Raises CommandError.

    The Pods of antrea-ovs are left for ``handover.finish``.
    """
    merged = [objects[path] for path in WORKLOADS if path in objects and path in existing]
    for workload in merged:  # if edits make a workload invalid, fail before the first change
        kube.replace(workload, dryRun="All")
    for obj in objects.values():
        if obj in merged:
            kube.replace(obj)
        else:
            kube.apply(obj)
    if OVS not in objects:
        handover.begin(kube)
    for obj in manifests.own_objects(set(manifests.OPTIONAL) - {manifests.FLOWS}).values():
        if path_of(obj) not in (*objects, OVS):
            kube.delete(path_of(obj))
