"""Create the objects and kubeconfigs that the controller and agents need before they start."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from pathlib import Path

from client.resources import SERVICE_ACCOUNTS
from client.rest import RestClient
from lab import apply, gates
from lab.addressing import API_PORT, CONTROL_ADDRESS, cluster_cidrs, controller_addresses
from lab.api import credentials
from lab.directory import LabDirectory, LabFacts, NodeDirectory
from lab.errors import LabError

_ROOT = Path(__file__).parents[1]
_DEPLOY = _ROOT / "deploy" / "base"
# The lab's own manifests and the API-related parts of deploy/.
MANIFESTS = (
    Path(__file__).parent / "manifests",
    _ROOT / "openapi" / "crds",
    *(
        _DEPLOY / f"{name}.yaml"
        for name in (
            "access-agent",
            "access-antctl",
            "access-controller",
            "access-teams",
            "apiservices",
            "webhooks",
        )
    ),
)
IPSEC_ACCESS = _ROOT / "deploy" / "overlays" / "ipsec-certificates" / "access.yaml"
BGP_ACCESS = _ROOT / "deploy" / "components" / "bgp-speaker" / "access.yaml"
POD_RANGES_ACCESS = _ROOT / "deploy" / "components" / "pod-ranges" / "access.yaml"
NODE_IPAM_ACCESS = _ROOT / "deploy" / "components" / "node-ipam" / "access.yaml"
STARTUP_TAINT_ACCESS = _ROOT / "deploy" / "components" / "startup-taint" / "access.yaml"
SECONDARY_NETWORK = (
    _ROOT / "deploy" / "components" / "secondary-network" / "access.yaml",
    _ROOT / "deploy" / "network-attachment-crd.yaml",
)
COMPONENTS = ("antrea-controller", "antrea-agent")
CRD_TIMEOUT = 15.0


def controller_service(facts: LabFacts) -> list[apply.Document]:
    """Build the controller's Service, through which APIServices reach it.

    With nodes, Endpoints list the controller's addresses in the control namespace. Without nodes it listens
    on loopback, which Endpoints cannot contain, so the Service has type ExternalName.
    """
    metadata = {"name": "antrea", "namespace": "kube-system", "labels": {"app": "antrea"}}
    if not facts.with_nodes:
        port = {"name": "https", "port": facts.controller_port, "protocol": "TCP"}
        return [
            {
                "apiVersion": "v1",
                "kind": "Service",
                "metadata": metadata,
                "spec": {"type": "ExternalName", "externalName": "localhost", "ports": [port]},
            }
        ]
    target = {"name": "https", "port": facts.controller_port, "protocol": "TCP"}
    return [
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": metadata,
            # Without a selector: the controller is a process of the lab and no Pod.
            "spec": {
                "ports": [
                    {"name": "https", "port": 443, "protocol": "TCP", "targetPort": facts.controller_port}
                ]
            },
        },
        *endpoints(metadata, controller_addresses(facts.controllers), [target]),
    ]


def endpoints(
    metadata: apply.Document, addresses: Sequence[str], ports: list[apply.Document]
) -> list[apply.Document]:
    """Build the Endpoints and EndpointSlice of a Service backed by lab processes."""
    labels = {
        **metadata["labels"],
        "kubernetes.io/service-name": metadata["name"],
        "endpointslice.kubernetes.io/managed-by": "lab",
    }
    return [
        {
            "apiVersion": "v1",
            "kind": "Endpoints",
            "metadata": metadata,
            "subsets": [{"addresses": [{"ip": address} for address in addresses], "ports": ports}],
        },
        {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {**metadata, "name": f"{metadata['name']}-lab", "labels": labels},
            "addressType": "IPv4",
            "endpoints": [{"addresses": [each], "conditions": {"ready": True}} for each in addresses],
            "ports": ports,
        },
    ]


def kubeadm_config(facts: LabFacts) -> apply.Document:
    """Build the kubeadm ConfigMap, from which encrypting agents read the cluster's Pod CIDRs."""
    ranges = ",".join(cluster_cidrs(facts.family, facts.cluster))
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "kubeadm-config", "namespace": "kube-system"},
        "data": {"ClusterConfiguration": f"networking:\n  podSubnet: {ranges}\n"},
    }


def direct_to(port: int, documents: list[apply.Document]) -> None:
    """Point APIServices and webhooks at ``port``, since an ExternalName Service does not map ports."""
    for document in documents:
        spec = document.get("spec", {})
        if document["kind"] == "APIService":
            spec["service"]["port"] = port
        elif document["kind"] == "CustomResourceDefinition" and "conversion" in spec:
            spec["conversion"]["webhook"]["clientConfig"]["service"]["port"] = port
        for webhook in document.get("webhooks", ()):
            webhook["clientConfig"]["service"]["port"] = port


async def apply_all(client: RestClient, facts: LabFacts) -> None:
    """Apply all bootstrap objects and wait until the CRDs are established."""
    documents = apply.read(MANIFESTS) + controller_service(facts)
    documents += gates.config_maps(facts)
    controller_gates = {**(facts.controller_settings.get("featureGates") or {}), **facts.feature_gates}
    if controller_gates.get("IPsecCertAuth", controller_gates.get("AllAlpha")):
        documents += apply.read([IPSEC_ACCESS])
    if facts.node_ipam:
        documents += apply.read([NODE_IPAM_ACCESS])
    if facts.controller_settings.get("removeStartupTaint"):
        documents += apply.read([STARTUP_TAINT_ACCESS])
    agent_gates = {**(facts.agent_settings.get("featureGates") or {}), **facts.feature_gates}
    if agent_gates.get("SecondaryNetwork", agent_gates.get("AllAlpha")):
        documents += apply.read(SECONDARY_NETWORK)
    if facts.encryption != "none":
        documents += [*apply.read([POD_RANGES_ACCESS]), kubeadm_config(facts)]
    if gates.has_bgp(facts):
        documents += apply.read([BGP_ACCESS])
    if not facts.with_nodes:
        direct_to(facts.controller_port, documents)
    await install(client, documents)


async def install(client: RestClient, documents: list[apply.Document]) -> None:
    """Apply objects and wait until the CRDs among them are established."""
    await apply.apply_all(client, documents)
    names = [d["metadata"]["name"] for d in documents if d["kind"] == "CustomResourceDefinition"]
    for name in names:  # sequentially, to reuse one connection
        await _wait_established(client, name)


async def _wait_established(client: RestClient, name: str) -> None:
    deadline = time.monotonic() + CRD_TIMEOUT
    while time.monotonic() < deadline:
        path = f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}"
        conditions = ((await client.request("GET", path)).json().get("status") or {}).get("conditions") or []
        if any(c.get("type") == "Established" and c.get("status") == "True" for c in conditions):
            return
        await asyncio.sleep(0.05)
    raise LabError(f"the CustomResourceDefinition {name} was not established within {CRD_TIMEOUT:g} s")


# -- kubeconfigs --------------------------------------------------------------------------------------------


def inner_server(facts: LabFacts) -> str:
    """Return the API URL that the lab's own processes use."""
    if facts.with_nodes:
        return f"https://{CONTROL_ADDRESS}:{API_PORT}"
    return f"https://127.0.0.1:{facts.api_port}"


def write_kubeconfigs(directory: LabDirectory, facts: LabFacts) -> None:
    """Write the admin kubeconfigs for the host and for the lab's processes. Needs no running API."""
    name = facts.cluster_id or f"antrea-lab-{directory.name}"
    credentials.write_admin(directory.api, f"https://127.0.0.1:{facts.api_port}", directory.kubeconfig, name)
    credentials.write_admin(directory.api, inner_server(facts), directory.inner_kubeconfig, name)


def write_node_kubeconfig(directory: LabDirectory, facts: LabFacts, node: NodeDirectory) -> Path:
    """Write a kubelet's kubeconfig, for user system:node:NAME in group system:nodes."""
    path = node.kubelet / "kubeconfig"
    user, groups = f"system:node:{node.name}", ["system:nodes"]
    credentials.write_user(directory.api, inner_server(facts), path, user, groups)
    return path


def component_kubeconfig(directory: LabDirectory, component: str) -> Path:
    return directory.path / f"kubeconfig-{component}"


async def write_component_kubeconfigs(client: RestClient, directory: LabDirectory, facts: LabFacts) -> None:
    """Write a kubeconfig for each component's ServiceAccount, so that RBAC applies to it."""
    for component in COMPONENTS:
        account = (await client.request("GET", SERVICE_ACCOUNTS.path(component, "kube-system"))).json()
        credentials.write_service_account(
            directory.api,
            inner_server(facts),
            component_kubeconfig(directory, component),
            "kube-system",
            component,
            account["metadata"]["uid"],
        )


def agent_kubeconfig(node: NodeDirectory) -> Path:
    return node.path / "kubeconfig-antrea-agent"


async def write_agent_kubeconfig(
    client: RestClient, directory: LabDirectory, facts: LabFacts, node: NodeDirectory
) -> None:
    """Write a kubeconfig whose token is bound to the node, as the one that kubelet mounts is."""
    account = (await client.request("GET", SERVICE_ACCOUNTS.path("antrea-agent", "kube-system"))).json()
    server, uid = inner_server(facts), account["metadata"]["uid"]
    credentials.write_service_account(
        directory.api, server, agent_kubeconfig(node), "kube-system", "antrea-agent", uid, node.name
    )
