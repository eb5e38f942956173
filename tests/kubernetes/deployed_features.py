"""The steps of ``deployed`` that use policies, Egress and other features with the rights of the manifests."""

from __future__ import annotations

import asyncio
import json
import os
from typing import Any

from agent.core.cni.errors import CNIError
from agent.core.cni.offline import OfflineGate
from agent.core.policies.readiness import PolicyReadiness
from client import kubeconfig
from client.resources import (
    GATEWAYS,
    PODS,
    SUPPORT_BUNDLE_COLLECTIONS,
)
from client.rest import RestClient
from tests.kubernetes.deployed_cluster import ADDRESS, NODE, ROOT, Scenario, sh
from tests.kubernetes.ordinary_pods import cni
from tests.support.fileserver import documented, file_server

POLICY = """\
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web, namespace: default}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{from: [{podSelector: {matchLabels: {app: client}}}]}]
"""
NATIVE = """\
apiVersion: crd.antrea.io/v1beta1
kind: ClusterGroup
metadata: {name: own}
spec: {podSelector: {matchLabels: {app: nobody}}}
---
apiVersion: crd.antrea.io/v1beta1
kind: Group
metadata: {name: own, namespace: default}
spec: {podSelector: {matchLabels: {app: nobody}}}
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: own}
spec: {priority: 5, appliedTo: [{group: own}], ingress: [{action: Drop}]}
---
apiVersion: crd.antrea.io/v1beta1
kind: NetworkPolicy
metadata: {name: own, namespace: default}
spec: {priority: 5, appliedTo: [{group: own}], ingress: [{action: Drop}]}
"""
DEFINITIONS = ROOT / "tests" / "data" / "network-policy-api"
CLUSTERWIDE = """\
apiVersion: policy.networking.k8s.io/v1alpha2
kind: ClusterNetworkPolicy
metadata: {name: default}
spec:
  tier: Admin
  priority: 5
  subject: {namespaces: {}}
  ingress: [{action: Pass, from: [{namespaces: {}}]}]
---
apiVersion: policy.networking.k8s.io/v1alpha1
kind: AdminNetworkPolicy
metadata: {name: default}
spec: {priority: 5, subject: {namespaces: {}}, ingress: [{action: Pass, from: [{namespaces: {}}]}]}
---
apiVersion: policy.networking.k8s.io/v1alpha1
kind: BaselineAdminNetworkPolicy
metadata: {name: default}
spec: {subject: {namespaces: {}}, ingress: [{action: Allow, from: [{namespaces: {}}]}]}
"""
EGRESS = """\
apiVersion: crd.antrea.io/v1alpha2
kind: Egress
metadata: {name: web}
spec: {appliedTo: {}, egressIP: 10.88.0.9, externalIPPool: nowhere}
"""
ADDRESSES = """\
apiVersion: crd.antrea.io/v1alpha2
kind: ExternalIPPool
metadata: {name: own}
spec: {ipRanges: [{cidr: 10.88.1.1/32}, {start: 10.88.1.8, end: 10.88.1.9}], nodeSelector: {}}
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {name: own}
spec: {appliedTo: {podSelector: {matchLabels: {app: nobody}}}, externalIPPool: own}
---
apiVersion: v1
kind: Service
metadata: {name: none, namespace: default, annotations: {service.antrea.io/external-ip-pool: none}}
spec: {type: LoadBalancer, ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: own, namespace: default, annotations: {service.antrea.io/external-ip-pool: own}}
spec: {type: LoadBalancer, externalTrafficPolicy: Local, loadBalancerIP: 10.88.1.9, ports: [{port: 80}]}
"""
AT_THE_NODE = """\
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default, annotations: {nodeportlocal.antrea.io/enabled: "true"}}
spec: {selector: {app: web}, ports: [{port: 80}]}
"""
TRACEFLOW = """\
apiVersion: crd.antrea.io/v1beta1
kind: Traceflow
metadata: {name: web}
spec: {source: {namespace: default, pod: nobody}}
"""


async def enforced(scenario: Scenario) -> None:
    """A Pod is attached by the plugin that the init container installed, and a policy applies to it."""
    scenario.cluster.kubectl("apply", "-f", "-", input=POLICY)
    pod = {
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "web", "namespace": "default", "labels": {"app": "web"}},
        "spec": {"nodeName": NODE, "containers": [{"name": "web", "image": "web"}]},
    }  # fmt: skip
    await scenario.cluster.kube.create(PODS.path(namespace="default"), pod)
    address = await asyncio.to_thread(cni, scenario.kubelet, "ADD", "default", "web")
    scenario.result["pod address"] = address
    status = {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}]}
    await scenario.cluster.kube.patch(PODS.path("web", "default", "status"), {"status": status})

    async def dropped() -> bool:
        flows = await asyncio.to_thread(
            sh, "ovs-ofctl", "-OOpenFlow15", "--no-stats", "--names", "dump-flows",
            f"unix:{scenario.kubelet.directory}/host/var/run/antrea/openvswitch/br-int.mgmt",
            "table=IngressDefaultRule",
        )  # fmt: skip
        return "reg1=" in flows  # its port; with FlowExporter, what is dropped goes by the agent

    await scenario.expect(dropped, "the policy isolates the Pod in Open vSwitch")


async def gated(scenario: Scenario) -> None:
    """The agent's role is enough to decide about a new Pod while no controller is reachable."""
    async with RestClient(
        await kubeconfig.load(str(await scenario.cluster.account("antrea-agent")))
    ) as client:
        gate = OfflineGate(client, "kube-system", PolicyReadiness(lambda: False, lambda: True))

        async def waits() -> bool:
            try:
                await gate.check("default", "web", "")
            except CNIError as error:
                return "a network policy selects it" in str(error)
            return False

        await scenario.expect(waits, "the isolated Pod would wait for a controller")


async def admitted(scenario: Scenario) -> None:
    """Writes about which webhooks ask the cluster."""
    refused = []
    for manifest in (EGRESS, TRACEFLOW):
        done = scenario.cluster.kubectl("create", "-f", "-", input=manifest, check=False)
        refused.append(done.stderr.strip().rpartition("denied the request: ")[2])
    scenario.result["refused"] = refused


async def told_what_became_of_it(scenario: Scenario) -> None:
    """Antrea's own policies and groups carry a status."""
    scenario.cluster.kubectl("apply", "--server-side", "-f", str(DEFINITIONS))
    await asyncio.to_thread(
        scenario.cluster.kubectl, "wait", "--for=condition=Established", "crd", "--all", "--timeout=60s"
    )
    scenario.cluster.kubectl("apply", "-f", "-", input=NATIVE + "---\n" + CLUSTERWIDE)
    kinds = ("clustergroups", "clusternetworkpolicies", "groups", "networkpolicies")
    clusterwide = ("clusternetworkpolicies", "adminnetworkpolicies", "baselineadminnetworkpolicies")
    for resource, name in (
        *((f"{kind}.crd.antrea.io", "own") for kind in kinds),
        *((f"{kind}.policy.networking.k8s.io", "default") for kind in clusterwide),
    ):
        names = (resource, name, "-n", "default")

        async def told(names: tuple[str, ...] = names) -> bool:
            words = ("get", *names, "-o", "jsonpath={.status.conditions[0].status}")
            return (await asyncio.to_thread(scenario.cluster.kubectl, *words)).stdout == "True"

        await scenario.expect(told, f"the {resource} have a status")
    scenario.cluster.kubectl("delete", "-f", "-", input=NATIVE + "---\n" + CLUSTERWIDE)


async def given_addresses(scenario: Scenario) -> None:
    """An Egress and a Service have their addresses of a pool, which says how many are used. They stay, so
    that the agent has time for its part."""
    scenario.cluster.kubectl("apply", "-f", "-", input=ADDRESSES)

    async def column(resource: str, path: str) -> str:
        words = ("get", resource, "own", "-n", "default", "-o", f"jsonpath={{{path}}}")
        return (await asyncio.to_thread(scenario.cluster.kubectl, *words)).stdout

    async def given() -> Any:
        found = [
            await column("egress", ".spec.egressIP"),
            await column("egress", ".status.conditions[*].reason"),
            await column("service", ".status.loadBalancer.ingress[0].ip"),
            await column("externalippool", ".status.usage.used"),
            await column("externalippool", ".status.usage.total"),
        ]
        return found if all(found) and found[3] == "2" and " " in found[1] else None

    scenario.result["addresses"] = await scenario.expect(given, "addresses are given out")


async def reachable_at_the_node(scenario: Scenario) -> None:
    """The Pod says so itself."""
    scenario.cluster.kubectl("apply", "-f", "-", input=AT_THE_NODE)

    async def said() -> Any:
        metadata = (await scenario.cluster.get(PODS.path("web", "default")))["metadata"]
        return metadata.get("annotations", {}).get("nodeportlocal.antrea.io")

    text = await scenario.expect(said, "the Pod is reachable at its Node")
    scenario.result["reachable at the node"] = json.loads(text)


async def collected(scenario: Scenario) -> None:
    """The agent's bundle comes to a file server."""
    directory = scenario.directory / "uploads"
    directory.mkdir()
    async with file_server(directory) as server:
        wanted = server.collection("own", nodes={}, externalNodes={"namespace": "default"})
        for document in (*documented()[:-1], wanted):
            scenario.cluster.kubectl("apply", "-f", "-", input=json.dumps(document))

        async def completed() -> Any:
            status = (await scenario.cluster.get(SUPPORT_BUNDLE_COLLECTIONS.path("own"))).get("status", {})
            conditions = {each["type"]: each["status"] for each in status.get("conditions", ())}
            return conditions.get("Completed") == "True" and status

        status = await scenario.expect(completed, "the bundle has come")
    scenario.result["collected"] = [status["collectedNodes"], *os.listdir(directory)]


async def older_agents(scenario: Scenario) -> None:
    """What agents of Antrea ask for: a watch for each resource, and to tell statistics and statuses."""
    account = await scenario.cluster.account("antrea-agent")
    for resource in ("networkpolicies", "appliedtogroups", "addressgroups", "egressgroups"):
        query = f"watch=true&timeoutSeconds=1&fieldSelector=nodeName%3D{NODE}"
        path = f"/apis/controlplane.antrea.io/v1beta2/{resource}?{query}"
        assert '"BOOKMARK"' in scenario.cluster.kubectl("get", "--raw", path, kubeconfig=account).stdout
    for resource, kind, name in (
        ("nodestatssummaries", "NodeStatsSummary", NODE),
        ("networkpolicies/some/status", "NetworkPolicyStatus", "some"),
    ):
        api = "controlplane.antrea.io/v1beta2"
        text = json.dumps({"apiVersion": api, "kind": kind, "metadata": {"name": name}})
        path = f"/apis/{api}/{resource}"
        scenario.cluster.kubectl("create", "--raw", path, "-f", "-", input=text, kubeconfig=account)


async def latency(scenario: Scenario) -> None:
    monitor = {"apiVersion": "crd.antrea.io/v1alpha1", "kind": "NodeLatencyMonitor", "spec": {}}
    scenario.cluster.kubectl(
        "create", "-f", "-", input=json.dumps(monitor | {"metadata": {"name": "default"}})
    )

    async def reported() -> bool:
        return scenario.cluster.kubectl("get", "nodelatencystats", NODE, check=False).returncode == 0

    await scenario.expect(reported, "the agent has reported latencies")


async def gateway(scenario: Scenario) -> None:
    gateway = {"apiVersion": "multicluster.crd.antrea.io/v1alpha1", "kind": "Gateway"}
    fields = {"metadata": {"name": NODE}, "gatewayIP": ADDRESS, "internalIP": ADDRESS}
    await scenario.cluster.kube.create(GATEWAYS.path(namespace="kube-system"), gateway | fields)

    async def reported() -> Any:
        return (await scenario.cluster.get(GATEWAYS.path(NODE, "kube-system")))["metadata"].get("annotations")

    await scenario.expect(reported, "the agent has reported on its Gateway")
