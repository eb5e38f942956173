"""A cluster of one node that runs what ``kubectl apply -k deploy/`` has put into it, and what came of it.

    unshare --net --mount --propagation private python -m tests.kubernetes.deployed RESULT

kube-apiserver with RBAC and Kubernetes' own controllers make Pods of Deployment and DaemonSet, and endpoints
of the Service; tests.kubernetes.kubelet runs the Pods with the accounts, arguments, environment, probes and
ConfigMap that the manifests give. What is set, as a user would: the datapath, because the kernel may
lack openvswitch; and one more feature is switched on. RESULT is JSON, for test_deploy.py to look at.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
from pathlib import Path
from typing import Any

from agent.core.nodepolicies.enforcement import TABLE
from agent.core.nodepolicies.saved import FILE
from agent.core.nodes.objects import TRANSPORT_ANNOTATION
from client.resources import (
    AGENT_INFOS,
    CONFIG_MAPS,
    CONTROLLER_INFOS,
    LEASES,
    NODES,
    PODS,
    SECRETS,
    TIERS,
)
from runtime import yamlwriting
from tests.docs.pages import code
from tests.kubernetes import deployed_antctl, deployed_features
from tests.kubernetes.deployed_cluster import ADDRESS, NODE, POD_CIDR, ROOT, Scenario, sh
from tests.kubernetes.external_node import Server
from tests.kubernetes.flow_aggregator import aggregate
from tests.kubernetes.ip_pools import allocate_from_pool
from tests.kubernetes.packet_capture import capture
from tests.support import periods
from tests.support.patience import stretched

GATES = (
    "featureGates: {SupportBundleCollection: true, ClusterNetworkPolicy: true, AdminNetworkPolicy: true}\n"
)
SETTINGS = {
    # Some rights of agent and controller are for these features alone.
    "antrea-agent.conf": "ovsDatapathType: netdev\nnodePortLocal: {enable: true}\n"
    + "multicluster: {enableGateway: true, enableStretchedNetworkPolicy: true}\n"
    + GATES.replace("{", "{PacketCapture: true, FlowExporter: true, L7FlowExporter: true, ").replace(
        "{", "{TrafficControl: true, NodeLatencyMonitor: true, Multicluster: true, NodeNetworkPolicy: true, "
    ),
    "antrea-controller.conf": "multicluster: {enableStretchedNetworkPolicy: true}\n"
    + yamlwriting.dump(periods.CONTROLLER)
    + GATES.replace("{", "{AntreaIPAM: true, ExternalNode: true, Multicluster: true, "),
}
NODE_POLICY = """\
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: nodes}
spec: {priority: 5, appliedTo: [{nodeSelector: {}}], ingress: [{action: Drop, ports: [{port: 9}]}]}
"""


def network() -> None:
    """The node's own: loopback, and a link that has its address."""
    sh("ip", "link", "set", "lo", "up")
    sh("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "wire")
    sh("ip", "addr", "add", f"{ADDRESS}/24", "dev", "eth0")
    for link in ("eth0", "wire"):
        sh("ip", "link", "set", link, "up")
    sh("ip", "route", "add", "default", "via", "10.88.0.254", "dev", "eth0")  # kube-apiserver looks for one
    Path("/run/netns").mkdir(exist_ok=True)
    sh("mount", "-t", "tmpfs", "tmpfs", "/run/netns")
    sh("mount", "--make-shared", "/run/netns")  # a container sees the namespaces that come later, too


def own_settings(directory: Path) -> Path:
    """A cluster's own directory beside the project's, word for word as docs/get-started/install.md has it."""
    directory.mkdir()
    block = code("get-started/install.md", "Apply the manifests", "yaml")[0]
    project = os.path.relpath(ROOT / "deploy", directory)
    (directory / "kustomization.yaml").write_text(block.replace("../antrea-py/deploy", project))
    for name, setting in SETTINGS.items():
        (directory / name).write_text(setting)
    return directory


async def run(scenario: Scenario) -> None:
    await scenario.cluster.start()
    await register_node(scenario)
    first = scenario.cluster.kubectl("apply", "-k", str(ROOT / "openapi" / "crds")).stdout
    await scenario.expect(lambda: old_tier(scenario), "a Tier of an older release is there")
    first += scenario.cluster.kubectl("apply", "-k", str(ROOT / "deploy")).stdout
    scenario.result["applied"] = [line for line in first.splitlines() if not line.endswith(" unchanged")]
    again = scenario.cluster.kubectl("apply", "-k", str(ROOT / "deploy")).stdout
    scenario.result["applied again"] = again.splitlines()
    scenario.cluster.kubectl("apply", "-k", str(ROOT / "openapi" / "multicluster" / "member"))
    await configure(scenario)
    controller = await scenario.started("antrea-controller")
    await served(scenario, controller)
    await scenario.started("antrea-agent")
    await reported(scenario)
    await announced(scenario)
    await deployed_features.enforced(scenario)
    await deployed_features.gated(scenario)
    await deployed_features.admitted(scenario)
    await deployed_features.told_what_became_of_it(scenario)
    await deployed_features.given_addresses(scenario)
    await allocate_from_pool(scenario)
    await deployed_features.reachable_at_the_node(scenario)
    await deployed_features.collected(scenario)
    await capture(scenario)
    await deployed_features.older_agents(scenario)
    await deployed_features.latency(scenario)
    await deployed_features.gateway(scenario)
    await deployed_antctl.antctl(scenario)
    await asyncio.gather(deployed_antctl.checked(scenario), Server(scenario).join())
    await asyncio.gather(renewed(scenario), aggregate(scenario))
    await meet_another_node(scenario)
    await watch_nodes_directly(scenario)
    await agents_deleted(scenario)
    await node_gone(scenario)


async def old_tier(scenario: Scenario) -> bool:
    tier = {
        "apiVersion": "crd.antrea.io/v1beta1", "kind": "Tier", "metadata": {"name": "baseline"},
        "spec": {"priority": 200, "description": "from an older release"},
    }  # fmt: skip
    await scenario.cluster.kube.create(TIERS.path(), tier)
    return True


async def register_node(scenario: Scenario) -> None:
    node = {
        "apiVersion": "v1", "kind": "Node",
        "metadata": {
            "name": NODE, "labels": {"kubernetes.io/os": "linux"},
            "annotations": {TRANSPORT_ANNOTATION: "192.0.2.99"},  # of an interface no longer configured
        },
        "spec": {"podCIDR": POD_CIDR, "podCIDRs": [POD_CIDR]},
    }  # fmt: skip
    await scenario.cluster.kube.create(NODES.path(), node)
    status = {
        "addresses": [{"type": "InternalIP", "address": ADDRESS}],
        "conditions": [{"type": "Ready", "status": "True"}],
    }
    await scenario.cluster.kube.patch(NODES.path(NODE, subresource="status"), {"status": status})


async def configure(scenario: Scenario) -> None:
    """The settings are applied twice, as with an upgrade."""
    own = str(own_settings(scenario.directory / "my-cluster"))
    scenario.cluster.kubectl("apply", "-k", own)
    again = scenario.cluster.kubectl("apply", "-k", own).stdout
    scenario.result["own settings applied again"] = again.splitlines()
    found = await scenario.cluster.get(CONFIG_MAPS.path("antrea-config", "kube-system"))
    scenario.result["settings"] = found["data"]


async def served(scenario: Scenario, controller: dict[str, Any]) -> None:
    scenario.result["available"] = scenario.cluster.kubectl(
        "wait", "apiservice", "-l", "app=antrea", "--for=condition=Available", "--timeout=60s"
    ).stdout.splitlines()
    name = "antrea-controller"

    async def told() -> Any:
        return await scenario.cluster.get(CONTROLLER_INFOS.path(name))

    info = await scenario.expect(told, "the controller has reported itself")
    scenario.result["controller info"] = {
        "pod": info["podRef"]["name"] == controller["metadata"]["name"], "node": info["nodeRef"]["name"],
    }  # fmt: skip


async def reported(scenario: Scenario) -> None:
    async def connected() -> Any:
        info = await scenario.cluster.get(AGENT_INFOS.path(NODE))
        conditions = {c["type"]: c["status"] for c in info.get("agentConditions", ())}
        return info if conditions and set(conditions.values()) == {"True"} else None

    info = await scenario.expect(connected, "the agent has reported itself healthy and connected")
    scenario.result["agent info"] = {"subnets": info["nodeSubnets"], "node": info["nodeRef"]["name"]}


async def announced(scenario: Scenario) -> None:
    """Peers go by the Node's own address again."""

    async def removed() -> bool:
        return TRANSPORT_ANNOTATION not in (await scenario.cluster.get(NODES.path(NODE)))["metadata"].get(
            "annotations", {}
        )

    await scenario.expect(removed, "the agent takes back what an earlier one told its peers")


async def renewed(scenario: Scenario) -> None:
    """What was published is put back: the ConfigMap that somebody deletes, the certificate as well."""
    kube = scenario.cluster.kube
    path = CONFIG_MAPS.path("antrea-ca", "kube-system")
    await kube.delete(path)

    async def back() -> Any:
        return (await scenario.cluster.get(path))["data"]["ca.crt"]

    before = await scenario.expect(back, "the ConfigMap antrea-ca is back")
    for name, process in scenario.kubelet.processes.items():
        if name.startswith("antrea-controller"):
            process.send_signal(signal.SIGHUP)

    async def rotated() -> bool:
        return str((await scenario.cluster.get(path))["data"]["ca.crt"]) != before

    await scenario.expect(rotated, "SIGHUP has brought a new certificate")
    scenario.result["secret"] = sorted(
        (await scenario.cluster.get(SECRETS.path("antrea-controller-tls", "kube-system")))["data"]
    )


async def meet_another_node(scenario: Scenario) -> None:
    """Register a second Node for a moment, so that the agent asks whether it answers probes."""
    kube, cidr = scenario.cluster.kube, "10.89.1.0/24"
    status = {
        "addresses": [{"type": "InternalIP", "address": "10.88.0.2"}],
        "conditions": [{"type": "Ready", "status": "True"}],
    }
    node = {"metadata": {"name": "peer"}, "spec": {"podCIDR": cidr, "podCIDRs": [cidr]}, "status": status}
    await kube.create(NODES.path(), {"apiVersion": "v1", "kind": "Node", **node})

    async def has_asked() -> bool:
        used = scenario.used("system:serviceaccount:kube-system:antrea-agent")
        return "get crd.antrea.io/antreaagentinfos peer" in used

    await scenario.expect(has_asked, "the agent reads the other Node's AntreaAgentInfo")
    await kube.delete(NODES.path("peer"))


async def watch_nodes_directly(scenario: Scenario) -> None:
    """Make the Node too large for the controller to send, so that the agent has to watch Nodes."""
    annotations = {"node.antrea.io/large": "x" * 70_000}
    await scenario.cluster.kube.patch(NODES.path(NODE), {"metadata": {"annotations": annotations}})

    async def is_watching() -> bool:
        return "watch /nodes" in scenario.used("system:serviceaccount:kube-system:antrea-agent")

    await scenario.expect(is_watching, "the agent watches Nodes")


async def agents_deleted(scenario: Scenario) -> None:
    """Delete the DaemonSet, as an uninstallation does, while the Node has saved policies."""
    file = scenario.kubelet.directory / "host/var/lib/antrea" / FILE
    scenario.cluster.kubectl("apply", "-f", "-", input=NODE_POLICY)
    await scenario.expect(lambda: asyncio.to_thread(file.exists), "the agent saves the Node's policies")
    scenario.cluster.kubectl("-n", "kube-system", "delete", "daemonset/antrea-agent")

    async def is_terminating() -> bool:
        found = await scenario.cluster.get(PODS.path(), labelSelector="component=antrea-agent")
        return all("deletionTimestamp" in pod["metadata"] for pod in found["items"])

    await scenario.expect(is_terminating, "Kubernetes deletes the agent's Pod")
    [name] = [each for each in scenario.kubelet.processes if each.endswith("/antrea-agent")]
    agent = scenario.kubelet.processes.pop(name)
    agent.terminate()
    await asyncio.to_thread(agent.wait, stretched(20))
    scenario.result["Node policies left"] = {
        "file": file.exists(),
        "kernel": "dport 9" in sh("nft", "list", "table", *TABLE.split()),
    }


async def node_gone(scenario: Scenario) -> None:
    """The last thing: a Node that leaves takes its AntreaAgentInfo along."""
    for name in [n for n in scenario.kubelet.processes if not n.startswith("antrea-controller")]:
        process = scenario.kubelet.processes.pop(name)
        process.terminate()
        process.wait(20)
    await scenario.cluster.kube.delete(NODES.path(NODE))

    async def gone() -> bool:
        return not (await scenario.cluster.get(AGENT_INFOS.path()))["items"]

    await scenario.expect(gone, "the AntreaAgentInfo of the Node is gone")


async def lease_renewed(scenario: Scenario) -> None:
    """Wait for the long Lease's first renewal, which uses the controller's right to patch it."""

    async def is_renewed() -> bool:
        spec = (await scenario.cluster.get(LEASES.path("antrea-controller", "kube-system")))["spec"]
        return spec["renewTime"] != spec["acquireTime"]

    await scenario.expect(is_renewed, "the Lease is renewed")


def evidence(scenario: Scenario) -> None:
    """What the audit log says of the accounts: refused requests, and everything that was asked."""
    for component in ("antrea-controller", "antrea-agent"):
        user = f"system:serviceaccount:kube-system:{component}"
        scenario.result[f"{component} forbidden"] = scenario.cluster.forbidden(user)
        scenario.result[f"{component} used"] = sorted(set(scenario.used(user)))
        found = []
        for words in (["clusterrole", component], ["role", component, "-n", "kube-system"]):
            text = scenario.cluster.kubectl("get", *words, "-o", "json", "--ignore-not-found").stdout
            found += json.loads(text)["rules"] if text else []
        scenario.result[f"{component} rules"] = found


async def main(directory: Path) -> dict[str, Any]:
    scenario = Scenario(directory)
    try:
        await run(scenario)
        await lease_renewed(scenario)
        evidence(scenario)
    finally:
        try:
            scenario.kubelet.end()
        finally:
            await scenario.cluster.stop()
    return scenario.result


if __name__ == "__main__":
    network()
    sh("mount", "-t", "tmpfs", "tmpfs", "/mnt")  # the node's files, in this mount namespace only
    Path(sys.argv[1]).write_text(json.dumps(asyncio.run(main(Path("/mnt"))), indent=1))
