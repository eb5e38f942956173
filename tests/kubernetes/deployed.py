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
import ssl
import subprocess
import sys
import tarfile
import urllib.error
import urllib.request
from contextlib import suppress
from pathlib import Path
from typing import Any

from agent.core.cni.errors import CNIError
from agent.core.cni.offline import OfflineGate
from agent.core.nodepolicies.enforcement import TABLE
from agent.core.nodepolicies.saved import FILE
from agent.core.nodes.objects import TRANSPORT_ANNOTATION
from agent.core.policies.readiness import PolicyReadiness
from client import kubeconfig
from client.errors import ApiError
from client.resources import (
    AGENT_INFOS,
    CONFIG_MAPS,
    CONTROLLER_INFOS,
    GATEWAYS,
    LEASES,
    NODES,
    PODS,
    SECRETS,
    SUPPORT_BUNDLE_COLLECTIONS,
    TIERS,
)
from client.rest import RestClient
from runtime import yamlwriting
from tests.docs.pages import code
from tests.kubernetes.cluster import CONTROLLERS, Cluster
from tests.kubernetes.external_node import Server
from tests.kubernetes.flow_aggregator import aggregate
from tests.kubernetes.ip_pools import allocate_from_pool
from tests.kubernetes.kubelet import Kubelet
from tests.kubernetes.ordinary_pods import OrdinaryPods, cni
from tests.kubernetes.packet_capture import capture
from tests.support import periods
from tests.support.fileserver import documented, file_server
from tests.support.patience import stretched
from tests.support.waiting import eventually

ROOT = Path(__file__).parents[2]
NODE, ADDRESS, POD_CIDR = "node-1", "10.88.0.1", "10.89.0.0/24"
WORKLOADS = (
    "deployment-controller",
    "replicaset-controller",
    "daemonset-controller",
    "endpointslice-controller",
    "serviceaccount-token-controller",
)
PATIENCE = 60.0

ON_THE_NODE = (
    "version", "log-level", "get agentinfo", "get podinterface", "get networkpolicy", "get appliedtogroup",
    "get addressgroup", "get ovsflows -T IngressDefaultRule", "get featuregates", "supportbundle",
    "trace-packet -S default/web -D default/kubernetes -f tcp,tcp_dst=443",
)  # fmt: skip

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
NODE_POLICY = """\
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: nodes}
spec: {priority: 5, appliedTo: [{nodeSelector: {}}], ingress: [{action: Drop, ports: [{port: 9}]}]}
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


def sh(*words: str, env: dict[str, str] | None = None) -> str:
    done = subprocess.run(
        words, capture_output=True, text=True, timeout=stretched(60), env=env, cwd=ROOT, check=False
    )
    assert done.returncode == 0, f"{words}: {done.stderr}"
    return done.stdout


def fetch(request: urllib.request.Request) -> Any:
    # The agent's certificate is new at each start; who wants to verify it finds it in AntreaAgentInfo.
    context = ssl._create_unverified_context()
    with urllib.request.urlopen(request, timeout=stretched(10), context=context) as answer:
        return json.loads(answer.read())


def status(url: str) -> int:
    """Of a request without credentials."""
    context = ssl._create_unverified_context()
    try:
        with urllib.request.urlopen(url, timeout=stretched(10), context=context) as answer:
            return int(answer.status)
    except urllib.error.HTTPError as error:
        return int(error.code)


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


class Scenario:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.cluster = Cluster(
            directory / "cluster",
            controllers=(*CONTROLLERS, *WORKLOADS),
            arguments=("--enable-aggregator-routing=true",),
        )
        self.kubelet = Kubelet(self.cluster, directory / "node", NODE, ADDRESS)
        self.result: dict[str, Any] = {}

    async def expect(self, check: Any, what: str) -> Any:
        """Return the first true result of ``check``. Fail with its log as soon as a container exits."""

        def log(name: str) -> str:
            return self.kubelet.log(*name.split("/"))

        async def probe() -> Any:
            result = None
            with suppress(ApiError):
                result = await check()
            if not result:
                for name, process in self.kubelet.processes.items():
                    assert process.poll() is None, f"{name} ended with {process.returncode}:\n{log(name)}"
            return result

        return await eventually(
            probe, lambda: "\n".join([what, *(f"{name}:\n{log(name)}" for name in self.kubelet.processes)])
        )

    # -- the steps ---------------------------------------------------------------------------------------
    async def run(self) -> None:
        await self.cluster.start()
        await self.register_node()
        first = self.cluster.kubectl("apply", "-k", str(ROOT / "openapi" / "crds")).stdout
        await self.expect(self.old_tier, "a Tier of an older release is there")
        first += self.cluster.kubectl("apply", "-k", str(ROOT / "deploy")).stdout
        self.result["applied"] = [line for line in first.splitlines() if not line.endswith(" unchanged")]
        again = self.cluster.kubectl("apply", "-k", str(ROOT / "deploy")).stdout
        self.result["applied again"] = again.splitlines()
        self.cluster.kubectl("apply", "-k", str(ROOT / "openapi" / "multicluster" / "member"))
        await self.configure()
        controller = await self.started("antrea-controller")
        await self.served(controller)
        await self.started("antrea-agent")
        await self.reported()
        await self.announced()
        await self.enforced()
        await self.gated()
        await self.admitted()
        await self.told_what_became_of_it()
        await self.given_addresses()
        await allocate_from_pool(self)
        await self.reachable_at_the_node()
        await self.collected()
        await capture(self)
        await self.older_agents()
        await self.latency()
        await self.gateway()
        await self.antctl()
        await asyncio.gather(self.checked(), Server(self).join())
        await asyncio.gather(self.renewed(), aggregate(self))
        await self.meet_another_node()
        await self.watch_nodes_directly()
        await self.agents_deleted()
        await self.node_gone()

    async def old_tier(self) -> bool:
        tier = {
            "apiVersion": "crd.antrea.io/v1beta1", "kind": "Tier", "metadata": {"name": "baseline"},
            "spec": {"priority": 200, "description": "from an older release"},
        }  # fmt: skip
        await self.cluster.kube.create(TIERS.path(), tier)
        return True

    async def register_node(self) -> None:
        node = {
            "apiVersion": "v1", "kind": "Node",
            "metadata": {
                "name": NODE, "labels": {"kubernetes.io/os": "linux"},
                "annotations": {TRANSPORT_ANNOTATION: "192.0.2.99"},  # of an interface no longer configured
            },
            "spec": {"podCIDR": POD_CIDR, "podCIDRs": [POD_CIDR]},
        }  # fmt: skip
        await self.cluster.kube.create(NODES.path(), node)
        status = {
            "addresses": [{"type": "InternalIP", "address": ADDRESS}],
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        await self.cluster.kube.patch(NODES.path(NODE, subresource="status"), {"status": status})

    async def configure(self) -> None:
        """The settings are applied twice, as with an upgrade."""
        own = str(own_settings(self.directory / "my-cluster"))
        self.cluster.kubectl("apply", "-k", own)
        again = self.cluster.kubectl("apply", "-k", own).stdout
        self.result["own settings applied again"] = again.splitlines()
        found = await self.cluster.get(CONFIG_MAPS.path("antrea-config", "kube-system"))
        self.result["settings"] = found["data"]

    async def started(self, component: str, namespace: str = "kube-system") -> dict[str, Any]:
        """The Pod of a component, running and ready as its probes say."""
        path, query = PODS.path(namespace=namespace), {"labelSelector": f"component={component}"}

        async def made() -> Any:
            return (await self.cluster.get(path, **query))["items"]

        pod = (await self.expect(made, f"Kubernetes makes the Pod of {component}"))[0]
        for container in pod["spec"].get("initContainers", ()):
            # The kernel may have no openvswitch, and containernetworking-plugins is in the image only.
            container.setdefault("env", []).extend(
                [
                    {"name": "SKIP_LOADING_KERNEL_MODULES", "value": "1"},
                    {"name": "SKIP_CNI_BINARIES", "value": "loopback,portmap,bandwidth"},
                ]
            )
        await self.kubelet.run(pod)
        main = next(c for c in pod["spec"]["containers"] if c["name"] == component)

        async def ready() -> bool:
            return all(
                [await asyncio.to_thread(self.kubelet.probe, main, k) for k in ("liveness", "readiness")]
            )

        await self.expect(ready, f"the probes of {component} succeed")
        await self.kubelet.report_ready(pod)
        return dict(pod)

    async def served(self, controller: dict[str, Any]) -> None:
        self.result["available"] = self.cluster.kubectl(
            "wait", "apiservice", "-l", "app=antrea", "--for=condition=Available", "--timeout=60s"
        ).stdout.splitlines()
        name = "antrea-controller"

        async def told() -> Any:
            return await self.cluster.get(CONTROLLER_INFOS.path(name))

        info = await self.expect(told, "the controller has reported itself")
        self.result["controller info"] = {
            "pod": info["podRef"]["name"] == controller["metadata"]["name"], "node": info["nodeRef"]["name"],
        }  # fmt: skip

    async def reported(self) -> None:
        async def connected() -> Any:
            info = await self.cluster.get(AGENT_INFOS.path(NODE))
            conditions = {c["type"]: c["status"] for c in info.get("agentConditions", ())}
            return info if conditions and set(conditions.values()) == {"True"} else None

        info = await self.expect(connected, "the agent has reported itself healthy and connected")
        self.result["agent info"] = {"subnets": info["nodeSubnets"], "node": info["nodeRef"]["name"]}

    async def announced(self) -> None:
        """Peers go by the Node's own address again."""

        async def removed() -> bool:
            return TRANSPORT_ANNOTATION not in (await self.cluster.get(NODES.path(NODE)))["metadata"].get(
                "annotations", {}
            )

        await self.expect(removed, "the agent takes back what an earlier one told its peers")

    async def enforced(self) -> None:
        """A Pod is attached by the plugin that the init container installed, and a policy applies to it."""
        self.cluster.kubectl("apply", "-f", "-", input=POLICY)
        pod = {
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": "web", "namespace": "default", "labels": {"app": "web"}},
            "spec": {"nodeName": NODE, "containers": [{"name": "web", "image": "web"}]},
        }  # fmt: skip
        await self.cluster.kube.create(PODS.path(namespace="default"), pod)
        address = await asyncio.to_thread(cni, self.kubelet, "ADD", "default", "web")
        self.result["pod address"] = address
        status = {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}]}
        await self.cluster.kube.patch(PODS.path("web", "default", "status"), {"status": status})

        async def dropped() -> bool:
            flows = await asyncio.to_thread(
                sh, "ovs-ofctl", "-OOpenFlow15", "--no-stats", "--names", "dump-flows",
                f"unix:{self.kubelet.directory}/host/var/run/antrea/openvswitch/br-int.mgmt",
                "table=IngressDefaultRule",
            )  # fmt: skip
            return "reg1=" in flows  # its port; with FlowExporter, what is dropped goes by the agent

        await self.expect(dropped, "the policy isolates the Pod in Open vSwitch")

    async def gated(self) -> None:
        """The agent's role is enough to decide about a new Pod while no controller is reachable."""
        async with RestClient(
            await kubeconfig.load(str(await self.cluster.account("antrea-agent")))
        ) as client:
            gate = OfflineGate(client, "kube-system", PolicyReadiness(lambda: False, lambda: True))

            async def waits() -> bool:
                try:
                    await gate.check("default", "web", "")
                except CNIError as error:
                    return "a network policy selects it" in str(error)
                return False

            await self.expect(waits, "the isolated Pod would wait for a controller")

    async def admitted(self) -> None:
        """Writes about which webhooks ask the cluster."""
        refused = []
        for manifest in (EGRESS, TRACEFLOW):
            done = self.cluster.kubectl("create", "-f", "-", input=manifest, check=False)
            refused.append(done.stderr.strip().rpartition("denied the request: ")[2])
        self.result["refused"] = refused

    async def told_what_became_of_it(self) -> None:
        """Antrea's own policies and groups carry a status."""
        self.cluster.kubectl("apply", "--server-side", "-f", str(DEFINITIONS))
        await asyncio.to_thread(
            self.cluster.kubectl, "wait", "--for=condition=Established", "crd", "--all", "--timeout=60s"
        )
        self.cluster.kubectl("apply", "-f", "-", input=NATIVE + "---\n" + CLUSTERWIDE)
        kinds = ("clustergroups", "clusternetworkpolicies", "groups", "networkpolicies")
        clusterwide = ("clusternetworkpolicies", "adminnetworkpolicies", "baselineadminnetworkpolicies")
        for resource, name in (
            *((f"{kind}.crd.antrea.io", "own") for kind in kinds),
            *((f"{kind}.policy.networking.k8s.io", "default") for kind in clusterwide),
        ):
            names = (resource, name, "-n", "default")

            async def told(names: tuple[str, ...] = names) -> bool:
                words = ("get", *names, "-o", "jsonpath={.status.conditions[0].status}")
                return (await asyncio.to_thread(self.cluster.kubectl, *words)).stdout == "True"

            await self.expect(told, f"the {resource} have a status")
        self.cluster.kubectl("delete", "-f", "-", input=NATIVE + "---\n" + CLUSTERWIDE)

    async def given_addresses(self) -> None:
        """An Egress and a Service have their addresses of a pool, which says how many are used. They stay, so
        that the agent has time for its part."""
        self.cluster.kubectl("apply", "-f", "-", input=ADDRESSES)

        async def column(resource: str, path: str) -> str:
            words = ("get", resource, "own", "-n", "default", "-o", f"jsonpath={{{path}}}")
            return (await asyncio.to_thread(self.cluster.kubectl, *words)).stdout

        async def given() -> Any:
            found = [
                await column("egress", ".spec.egressIP"),
                await column("egress", ".status.conditions[*].reason"),
                await column("service", ".status.loadBalancer.ingress[0].ip"),
                await column("externalippool", ".status.usage.used"),
                await column("externalippool", ".status.usage.total"),
            ]
            return found if all(found) and found[3] == "2" and " " in found[1] else None

        self.result["addresses"] = await self.expect(given, "addresses are given out")

    async def reachable_at_the_node(self) -> None:
        """The Pod says so itself."""
        self.cluster.kubectl("apply", "-f", "-", input=AT_THE_NODE)

        async def said() -> Any:
            metadata = (await self.cluster.get(PODS.path("web", "default")))["metadata"]
            return metadata.get("annotations", {}).get("nodeportlocal.antrea.io")

        text = await self.expect(said, "the Pod is reachable at its Node")
        self.result["reachable at the node"] = json.loads(text)

    async def collected(self) -> None:
        """The agent's bundle comes to a file server."""
        directory = self.directory / "uploads"
        directory.mkdir()
        async with file_server(directory) as server:
            wanted = server.collection("own", nodes={}, externalNodes={"namespace": "default"})
            for document in (*documented()[:-1], wanted):
                self.cluster.kubectl("apply", "-f", "-", input=json.dumps(document))

            async def completed() -> Any:
                status = (await self.cluster.get(SUPPORT_BUNDLE_COLLECTIONS.path("own"))).get("status", {})
                conditions = {each["type"]: each["status"] for each in status.get("conditions", ())}
                return conditions.get("Completed") == "True" and status

            status = await self.expect(completed, "the bundle has come")
        self.result["collected"] = [status["collectedNodes"], *os.listdir(directory)]

    async def older_agents(self) -> None:
        """What agents of Antrea ask for: a watch for each resource, and to tell statistics and statuses."""
        account = await self.cluster.account("antrea-agent")
        for resource in ("networkpolicies", "appliedtogroups", "addressgroups", "egressgroups"):
            query = f"watch=true&timeoutSeconds=1&fieldSelector=nodeName%3D{NODE}"
            path = f"/apis/controlplane.antrea.io/v1beta2/{resource}?{query}"
            assert '"BOOKMARK"' in self.cluster.kubectl("get", "--raw", path, kubeconfig=account).stdout
        for resource, kind, name in (
            ("nodestatssummaries", "NodeStatsSummary", NODE),
            ("networkpolicies/some/status", "NetworkPolicyStatus", "some"),
        ):
            api = "controlplane.antrea.io/v1beta2"
            text = json.dumps({"apiVersion": api, "kind": kind, "metadata": {"name": name}})
            path = f"/apis/{api}/{resource}"
            self.cluster.kubectl("create", "--raw", path, "-f", "-", input=text, kubeconfig=account)

    async def latency(self) -> None:
        monitor = {"apiVersion": "crd.antrea.io/v1alpha1", "kind": "NodeLatencyMonitor", "spec": {}}
        self.cluster.kubectl(
            "create", "-f", "-", input=json.dumps(monitor | {"metadata": {"name": "default"}})
        )

        async def reported() -> bool:
            return self.cluster.kubectl("get", "nodelatencystats", NODE, check=False).returncode == 0

        await self.expect(reported, "the agent has reported latencies")

    async def gateway(self) -> None:
        gateway = {"apiVersion": "multicluster.crd.antrea.io/v1alpha1", "kind": "Gateway"}
        fields = {"metadata": {"name": NODE}, "gatewayIP": ADDRESS, "internalIP": ADDRESS}
        await self.cluster.kube.create(GATEWAYS.path(namespace="kube-system"), gateway | fields)

        async def reported() -> Any:
            return (await self.cluster.get(GATEWAYS.path(NODE, "kube-system")))["metadata"].get("annotations")

        await self.expect(reported, "the agent has reported on its Gateway")

    async def antctl(self) -> None:
        answer = self.cluster.kubectl("get", "networkpolicies.controlplane.antrea.io", "-o", "json").stdout
        self.result["policies"] = [item["sourceRef"]["name"] for item in json.loads(answer)["items"]]
        # Straight to the controller, and to the agent's own API with a user's token.
        token = {"KUBECONFIG": str(await self.cluster.account("antctl")), "PATH": "/usr/bin:/bin"}
        for words in (["version"], ["get", "featuregates"], ["get", "networkpolicy"]):
            command = [sys.executable, "-m", "antctl.main", *words]
            self.result[f"antctl {' '.join(words)}"] = await asyncio.to_thread(sh, *command, env=token)
        bearer = {"Authorization": f"Bearer {await self.cluster.token('kube-system', 'antctl')}"}
        request = urllib.request.Request("https://127.0.0.1:10350/agentinfo", headers=bearer)
        self.result["agent's own API"] = (await asyncio.to_thread(fetch, request))["nodeRef"]["name"]
        await self.antctl_on_the_node()
        await self.traced()
        await self.antctl_through_its_proxy()
        await self.bundles()

    async def antctl_on_the_node(self) -> None:
        """As in the agent's Pod: with the token that the agent has written there."""
        variables = {
            "POD_NAME": "antrea-agent-x", "PATH": "/usr/bin:/bin",
            "ANTREA_RUN_DIR": str(self.kubelet.directory / "host/var/run/antrea"),
            "TMPDIR": str(self.directory),
        }  # fmt: skip
        self.result["antctl on the node"] = {
            words: await asyncio.to_thread(
                sh, sys.executable, "-m", "antctl.main", *words.split(), env=variables
            )
            for words in ON_THE_NODE
        }

    async def traced(self) -> None:
        """A packet of the Pod, as `antctl traceflow` shows it in the Pods of agent and controller."""
        words = ("traceflow", "-S", "default/web", "-D", "10.88.0.254", "-o", "drawing")
        self.result["antctl traceflow"] = {}
        for component in ("antrea-agent", "antrea-controller"):
            pods = await self.cluster.get(PODS.path(), labelSelector=f"component={component}")
            pod = pods["items"][0]["metadata"]["name"]
            variables = {
                "POD_NAME": pod, "NODE_NAME": NODE, "PATH": "/usr/bin:/bin",
                "KUBECONFIG": str(await self.cluster.account(component, pod=pod)),
            }  # fmt: skip
            printed = await asyncio.to_thread(sh, sys.executable, "-m", "antctl.main", *words, env=variables)
            self.result["antctl traceflow"][component] = printed.splitlines()[-1]

    async def antctl_through_its_proxy(self) -> None:
        """From elsewhere to the agent, at the Node's address; beside it, somebody without credentials."""
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "antctl.main", "proxy", "-p", "0", "--agent-node", NODE,
            env={"KUBECONFIG": str(self.cluster.kubeconfig), "PATH": "/usr/bin:/bin"}, cwd=ROOT,
            stdout=asyncio.subprocess.PIPE,
        )  # fmt: skip
        try:
            assert process.stdout is not None
            address = (await asyncio.wait_for(process.stdout.readline(), PATIENCE)).decode().split()[-1]
            request = urllib.request.Request(f"http://{address}/podinterfaces")
            found = await asyncio.to_thread(fetch, request)
            self.result["antctl proxy"] = [pod["name"] for pod in found]
        finally:
            process.terminate()
            await process.wait()
        self.result["strangers"] = {
            path: await asyncio.to_thread(status, f"https://{ADDRESS}:10350{path}")
            for path in ("/healthz", "/agentinfo", "/version", "/metrics")
        }

    async def bundles(self) -> None:
        """From outside, of controller and agent: what is in them, and that no secret is."""
        target = self.directory / "bundles"
        variables = {"KUBECONFIG": str(self.cluster.kubeconfig), "PATH": "/usr/bin:/bin"}
        command = [sys.executable, "-m", "antctl.main", "supportbundle", "-d", str(target)]
        await asyncio.to_thread(sh, *command, env=variables)
        host = self.kubelet.directory / "host/var/run/antrea"
        secrets = [(host / "apiserver/loopback-client-token").read_bytes(), b"PRIVATE KEY", b"Bearer "]
        secrets += [path.read_bytes() for path in (self.kubelet.directory / "tokens").glob("*/token")]
        found: dict[str, dict[str, str]] = {}
        for path in target.glob("*.tar.gz"):
            with tarfile.open(path) as opened:
                content = {m.name: file.read() for m in opened if (file := opened.extractfile(m))}
            assert not [name for name, data in content.items() for secret in secrets if secret in data]
            found[path.name] = {name: data[:100_000].decode() for name, data in content.items()}
        self.result["bundles"] = found
        self.result["bundle files"] = sorted(path.name for path in target.iterdir())

    async def checked(self) -> None:
        """antctl's checks, with real Pods and packets. This cluster has no way out, and no kube-proxy."""
        variables = {"KUBECONFIG": str(self.cluster.kubeconfig), "PATH": "/usr/bin:/bin"}
        pods = asyncio.create_task(OrdinaryPods(self.kubelet, "antrea-test-").run())

        async def check(name: str, *words: str) -> None:
            done = await asyncio.to_thread(
                subprocess.run, [sys.executable, "-m", "antctl.main", "check", name, *words],
                env=variables, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False,
            )  # fmt: skip
            self.result[f"antctl check {name}"] = done.stdout + done.stderr

        some = ("--run", "^pod-to-pod|^ingress-deny|^ipsec", "--network-policy-delay", "1s")
        try:
            await asyncio.gather(check("cluster"), check("installation", *some))
        finally:
            pods.cancel()
            await asyncio.wait([pods])
        assert pods.cancelled(), pods.exception()

    async def renewed(self) -> None:
        """What was published is put back: the ConfigMap that somebody deletes, the certificate as well."""
        kube = self.cluster.kube
        path = CONFIG_MAPS.path("antrea-ca", "kube-system")
        await kube.delete(path)

        async def back() -> Any:
            return (await self.cluster.get(path))["data"]["ca.crt"]

        before = await self.expect(back, "the ConfigMap antrea-ca is back")
        for name, process in self.kubelet.processes.items():
            if name.startswith("antrea-controller"):
                process.send_signal(signal.SIGHUP)

        async def rotated() -> bool:
            return str((await self.cluster.get(path))["data"]["ca.crt"]) != before

        await self.expect(rotated, "SIGHUP has brought a new certificate")
        self.result["secret"] = sorted(
            (await self.cluster.get(SECRETS.path("antrea-controller-tls", "kube-system")))["data"]
        )

    async def meet_another_node(self) -> None:
        """Register a second Node for a moment, so that the agent asks whether it answers probes."""
        kube, cidr = self.cluster.kube, "10.89.1.0/24"
        status = {
            "addresses": [{"type": "InternalIP", "address": "10.88.0.2"}],
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        node = {"metadata": {"name": "peer"}, "spec": {"podCIDR": cidr, "podCIDRs": [cidr]}, "status": status}
        await kube.create(NODES.path(), {"apiVersion": "v1", "kind": "Node", **node})

        async def has_asked() -> bool:
            used = self.used("system:serviceaccount:kube-system:antrea-agent")
            return "get crd.antrea.io/antreaagentinfos peer" in used

        await self.expect(has_asked, "the agent reads the other Node's AntreaAgentInfo")
        await kube.delete(NODES.path("peer"))

    async def watch_nodes_directly(self) -> None:
        """Make the Node too large for the controller to send, so that the agent has to watch Nodes."""
        annotations = {"node.antrea.io/large": "x" * 70_000}
        await self.cluster.kube.patch(NODES.path(NODE), {"metadata": {"annotations": annotations}})

        async def is_watching() -> bool:
            return "watch /nodes" in self.used("system:serviceaccount:kube-system:antrea-agent")

        await self.expect(is_watching, "the agent watches Nodes")

    async def agents_deleted(self) -> None:
        """Delete the DaemonSet, as an uninstallation does, while the Node has saved policies."""
        file = self.kubelet.directory / "host/var/lib/antrea" / FILE
        self.cluster.kubectl("apply", "-f", "-", input=NODE_POLICY)
        await self.expect(lambda: asyncio.to_thread(file.exists), "the agent saves the Node's policies")
        self.cluster.kubectl("-n", "kube-system", "delete", "daemonset/antrea-agent")

        async def is_terminating() -> bool:
            found = await self.cluster.get(PODS.path(), labelSelector="component=antrea-agent")
            return all("deletionTimestamp" in pod["metadata"] for pod in found["items"])

        await self.expect(is_terminating, "Kubernetes deletes the agent's Pod")
        [name] = [each for each in self.kubelet.processes if each.endswith("/antrea-agent")]
        agent = self.kubelet.processes.pop(name)
        agent.terminate()
        await asyncio.to_thread(agent.wait, stretched(20))
        self.result["Node policies left"] = {
            "file": file.exists(),
            "kernel": "dport 9" in sh("nft", "list", "table", *TABLE.split()),
        }

    async def node_gone(self) -> None:
        """The last thing: a Node that leaves takes its AntreaAgentInfo along."""
        for name in [n for n in self.kubelet.processes if not n.startswith("antrea-controller")]:
            process = self.kubelet.processes.pop(name)
            process.terminate()
            process.wait(20)
        await self.cluster.kube.delete(NODES.path(NODE))

        async def gone() -> bool:
            return not (await self.cluster.get(AGENT_INFOS.path()))["items"]

        await self.expect(gone, "the AntreaAgentInfo of the Node is gone")

    async def lease_renewed(self) -> None:
        """Wait for the long Lease's first renewal, which uses the controller's right to patch it."""

        async def is_renewed() -> bool:
            spec = (await self.cluster.get(LEASES.path("antrea-controller", "kube-system")))["spec"]
            return spec["renewTime"] != spec["acquireTime"]

        await self.expect(is_renewed, "the Lease is renewed")

    def evidence(self) -> None:
        """What the audit log says of the accounts: refused requests, and everything that was asked."""
        for component in ("antrea-controller", "antrea-agent"):
            user = f"system:serviceaccount:kube-system:{component}"
            self.result[f"{component} forbidden"] = self.cluster.forbidden(user)
            self.result[f"{component} used"] = sorted(set(self.used(user)))
            found = []
            for words in (["clusterrole", component], ["role", component, "-n", "kube-system"]):
                text = self.cluster.kubectl("get", *words, "-o", "json", "--ignore-not-found").stdout
                found += json.loads(text)["rules"] if text else []
            self.result[f"{component} rules"] = found

    def used(self, user: str) -> list[str]:
        """``verb group/resource name`` or ``verb /path`` of each request of a user, and of those about
        which the aggregated API asks."""
        found = []
        for event in self.cluster.audit():
            reference = event.get("objectRef", {})
            if event.get("user", {}).get("username") == user and "resource" in reference:
                found.append(_line(event["verb"], reference))
            spec = event.get("requestObject", {}).get("spec", {})
            if reference.get("resource") == "subjectaccessreviews" and spec.get("user") == user:
                if "resourceAttributes" in spec:
                    attributes = spec["resourceAttributes"]
                    found.append(
                        _line(attributes["verb"], {"apiGroup": attributes.get("group", ""), **attributes})
                    )
                else:
                    found.append("{verb} {path}".format(**spec["nonResourceAttributes"]))
        return found


def _line(verb: str, reference: dict[str, str]) -> str:
    resource = reference["resource"]
    if reference.get("subresource"):
        resource += "/" + reference["subresource"]
    return f"{verb} {reference.get('apiGroup', '')}/{resource} {reference.get('name', '')}".rstrip()


async def main(directory: Path) -> dict[str, Any]:
    scenario = Scenario(directory)
    try:
        await scenario.run()
        await scenario.lease_renewed()
        scenario.evidence()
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
