"""Run antrea-mc-controller in a cluster of a ClusterSet, with the roles and webhooks from deploy/."""

from __future__ import annotations

import os

from apis.multicluster import names
from apis.multicluster.names import LEADER_NAMESPACE, MEMBER_NAMESPACE
from client.resources import NODES, SERVICE_ACCOUNTS
from client.rest import RestClient
from lab import apply, bootstrap
from lab.addressing import CONTROL_ADDRESS, cluster_cidrs, service_cidrs
from lab.api import credentials
from lab.directory import LabDirectory, LabFacts, write_atomically
from lab.errors import LabError
from lab.supervisor import plan
from runtime import yamlwriting
from runtime.child import ProcessSpec

LEADER, MEMBER = "antrea-mc-leader", "antrea-mc-member"  # process names
# The process name, Namespace, webhook port and metrics port of each role.
_ROLES = {"leader": (LEADER, LEADER_NAMESPACE, 9444, 8081), "member": (MEMBER, MEMBER_NAMESPACE, 9443, 8080)}


async def prepare(client: RestClient, directory: LabDirectory, facts: LabFacts) -> list[ProcessSpec]:
    """Create the multi-cluster objects, and return the processes to run. Raises LabError."""
    if not os.access(plan.script(names.CONTROLLER), os.X_OK):
        raise LabError(f"{plan.script(names.CONTROLLER)} is missing: install again with `pip install -e .`")
    await apply.apply_all(client, [_service_cidr(facts)])
    roles = ("leader", "member") if facts.cluster == 1 else ("member",)
    return [await _prepare_role(client, directory, facts, role) for role in roles]


async def _prepare_role(
    client: RestClient, directory: LabDirectory, facts: LabFacts, role: str
) -> ProcessSpec:
    name, namespace, webhook_port, metrics_port = _ROLES[role]
    configuration = yamlwriting.dump(
        {
            "health": {"healthProbeBindAddress": "0"},
            "metrics": {"bindAddress": f"{CONTROL_ADDRESS}:{metrics_port}"},
            "webhook": {"host": CONTROL_ADDRESS, "port": webhook_port},
            "podCIDRs": list(cluster_cidrs("ipv4", facts.cluster)),
            "enableStretchedNetworkPolicy": plan.has_stretched_policies(facts),
            "leaderElection": facts.controller_settings.get("leaderElection"),
        }
    )
    path, kubeconfig = directory.path / f"{name}.conf", bootstrap.component_kubeconfig(directory, name)
    write_atomically(path, configuration)
    await bootstrap.install(client, _objects(role, webhook_port, configuration))
    account = (await client.request("GET", SERVICE_ACCOUNTS.path(names.CONTROLLER, namespace))).json()
    server, uid = bootstrap.inner_server(facts), account["metadata"]["uid"]
    credentials.write_service_account(directory.api, server, kubeconfig, namespace, names.CONTROLLER, uid)
    return ProcessSpec(
        name,
        (plan.script(names.CONTROLLER), role, "--config", str(path), "--kubeconfig", str(kubeconfig)),
        directory.path / f"{name}.log",
        env={"POD_NAME": name, "POD_NAMESPACE": namespace},
        netns=plan.control_netns(directory, facts),
    )


def _objects(role: str, webhook_port: int, configuration: str) -> list[apply.Document]:
    """Return a role's manifests, with a lab process in place of the Deployment."""
    from antctl.multicluster import manifests  # imported lazily, since most labs have one cluster

    documents = manifests.crds(role)
    for document in manifests.objects(role):
        if document["kind"] != "Deployment":
            documents.append(document)
        if document["kind"] == "Service":
            del document["spec"]["selector"]
            document["spec"]["ports"][0]["targetPort"] = webhook_port
            ports = [{"port": webhook_port, "protocol": "TCP"}]
            documents += bootstrap.endpoints(document["metadata"], [CONTROL_ADDRESS], ports)
        elif document["metadata"]["name"] == manifests.CONFIG_MAP:
            note = "# A copy for antctl. A lab's controller reads the file in the lab's directory.\n"
            document["data"] = {manifests.CONFIG_FILE: note + configuration}
    return documents


async def set_gateway_candidate(client: RestClient, node: str, candidate: bool) -> None:
    annotations = {names.GATEWAY: "true" if candidate else None}
    await client.patch(NODES.path(node), {"metadata": {"annotations": annotations}})


def _service_cidr(facts: LabFacts) -> apply.Document:
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "ServiceCIDR",
        "metadata": {"name": "kubernetes"},
        "spec": {"cidrs": list(service_cidrs(facts.family, facts.cluster))},
    }
