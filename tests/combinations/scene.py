"""A lab in which all features of a configuration apply to the same Pods.

The Pod ``client`` runs on node-1, and ``server-N`` on node-N. Every Service leads to server-2.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, closing, contextmanager
from functools import partial
from ipaddress import ip_address, ip_interface
from pathlib import Path
from string import Template
from typing import Any

import yaml

from client.resources import SERVICES
from client.rest import RestClient
from lab import pods
from lab.addressing import CONTROL_ADDRESS, OUTSIDE, cluster_cidrs, node_addresses
from lab.apply import Applier
from lab.clusterset import ClusterSet
from lab.handle import Lab
from lab.inventory import LabPod
from lab.nodes import netns, topology
from lab.supervisor.bgp import ROUTER_ASN
from tests.combinations.catalog import CATALOG, Configuration, agent_settings
from tests.e2e import flowlab
from tests.e2e.multicluster.testbed import running_clusterset
from tests.kernel.encrypted import Underlay
from tests.support.lab import running_lab
from tests.support.multicast import Host
from tests.support.patience import stretched
from tests.support.waiting import API_ERRORS, eventually

# The servers' ports, named after what the catalog's policies do to them. Nothing listens on UNUSED.
INSPECTED, OPEN, REJECTED, LOCAL_CLUSTER_ONLY, ISOLATED, DATAGRAMS, UNUSED = range(80, 87)
PORTS = {port: "UDP" if port >= DATAGRAMS else "TCP" for port in range(INSPECTED, UNUSED + 1)}
TIMEOUT = 180.0


class Scene:
    client: LabPod
    servers: list[LabPod]
    collector: flowlab.Collector
    underlay: Underlay  # only with encryption

    def __init__(self, configuration: Configuration, lab: Lab, kube: RestClient) -> None:
        self.configuration, self.lab, self.kube = configuration, lab, kube
        self.outside = Host.outside(lab).netns
        family = "ipv4" if "bridging" in configuration.opted_in else configuration.family
        self.versions = {"ipv4": [4], "ipv6": [6], "dual": [4, 6]}[family]  # of the Pods
        # The router's address for pool Pods. Other clusters accept only Pods within the member's podCIDRs.
        in_clusterset = "multicluster" in configuration.opted_in
        self.pool_gateway = ip_interface("10.10.250.254/24" if in_clusterset else f"{OUTSIDE[4]}/16")
        self._applier = Applier(kube)

    @property
    def backend(self) -> LabPod:
        return self.servers[1]

    def versions_of(self, feature: str) -> list[int]:
        return [4] if CATALOG.features[feature].ipv4_only else self.versions

    def node_ip(self, number: int, version: int) -> str:
        return node_addresses(number, f"ipv{version}", self.lab.directory.facts().subnets).underlay[0]

    def variables(self, version: int) -> dict[str, str]:
        ports = [{"name": f"p{port}", "port": port, "protocol": kind} for port, kind in PORTS.items()]
        return {
            "version": str(version),
            "service": f"selector: {{app: server-2}}, ipFamilies: [IPv{version}], ports: {json.dumps(ports)}",
            "load_balancer_ip": str(ip_address(self.node_ip(1, version)) + 100),
            "egress_ip": str(ip_address(self.node_ip(2, version)) + 100),
            "advertised_ip": "198.18.0.80" if version == 4 else "fd00:198:18::80",
            "bgp_peers": json.dumps([{"address": OUTSIDE[v], "asn": ROUTER_ASN} for v in self.versions]),
            "pool_prefix": str(self.pool_gateway.ip).rpartition(".")[0],
            "pool_gateway": str(self.pool_gateway.ip),
            "pool_length": str(self.pool_gateway.network.prefixlen),
            "networks": ",".join(f"vlan-{v}@net{v}" for v in self.versions),
            "vlan_prefix": "10.100.0." if version == 4 else "fd00:100::",
            "prefix_length": "24" if version == 4 else "64",
        }

    async def configure_router(self, command: str) -> None:
        await netns.batch(self.lab.directory.control_netns, f"{command}\n")

    async def get(self, path: str) -> Any:
        return json.loads(await self.kube.get(path))

    async def service(self, name: str) -> Any:
        return (await self.get(SERVICES.path(name, "default")))["spec"]

    async def apply(self, document: dict[str, Any]) -> None:
        await eventually(partial(self._applier.apply, document), str(document), ignoring=API_ERRORS)

    async def apply_objects(self, feature: str) -> None:
        template = Template(CATALOG.features[feature].objects)
        for version in self.versions_of(feature):
            for document in yaml.safe_load_all(template.substitute(self.variables(version))):
                await self.apply(document)

    async def start_pods(self) -> None:
        annotations = {
            key: Template(value).substitute(self.variables(self.versions[0]))
            for feature in self.configuration.features
            for key, value in CATALOG.features[feature].pod_annotations.items()
        }
        ports = [(protocol, port) for port, protocol in PORTS.items() if port != UNUSED]
        nodes = {"client": "node-1"} | {f"server-{node[-1]}": node for node in self.lab.directory.nodes()}
        for name, node in nodes.items():
            egress = self.versions[-1 if name == "server-1" else 0]  # a Pod uses only one Egress
            labels = {"app": name, "role": name.partition("-")[0], "egress": str(egress)}
            document = pods.pod(name, labels, ports, node)
            document["metadata"]["annotations"] = annotations
            await self.apply(document)
        keys = [f"default/{name}" for name in nodes]
        ready = await self.lab.wait_pods_ready(self.kube, keys, stretched(TIMEOUT))
        self.client, *self.servers = sorted(ready, key=lambda pod: pod.name)


@contextmanager
def lab_of(configuration: Configuration, directory: Path) -> Iterator[Lab]:
    """Yield the configuration's lab, or the first cluster of its ClusterSet."""
    settings, path = agent_settings(*configuration.choices), directory / "antrea-agent.conf"
    if configuration.mode == "networkPolicyOnly" and "multicluster" not in configuration.opted_in:
        settings["podCIDRs"] = ",".join(cluster_cidrs(configuration.family))  # for Traceflow
    elif configuration.mode == "networkPolicyOnly":
        settings["defaultMTU"] = 1450  # the primary plugin's MTU is then too large for the tunnels
    path.write_text(json.dumps(settings))
    options = {
        # node-3 shares node-1's subnet, and node-2 is behind the router.
        "nodes": 3 if configuration.mode in ("noEncap", "hybrid") and not configuration.opted_in else 2,
        "family": configuration.family,
        "traffic_mode": configuration.mode,
        "datapath": "kernel" if configuration.encrypted else "userspace",
        "encryption": settings.get("trafficEncryptionMode", "none"),
        "proxy_all": True,
        "feature_gates": settings["featureGates"],
        "agent_config": path,
    }
    if "multicluster" in configuration.opted_in:
        with running_clusterset(**options) as clusterset:
            yield clusterset.cluster(1)
    else:
        with running_lab("pairs", **options) as lab:
            yield lab


@asynccontextmanager
async def open_scene(configuration: Configuration, lab: Lab) -> AsyncIterator[Scene]:
    async with AsyncExitStack() as stack:
        scene = Scene(configuration, lab, await stack.enter_async_context(lab.client()))
        scene.collector = stack.enter_context(flowlab.collecting(lab, 4739, CONTROL_ADDRESS))
        if configuration.encrypted:
            scene.underlay = Underlay(lab)
            stack.enter_context(closing(scene.underlay.socket))
        if "multicluster" in configuration.opted_in:
            await ClusterSet(lab.name).set_gateways(1, ["node-1"])
        if "bridging" in configuration.opted_in:
            await scene.configure_router(f"addr replace {scene.pool_gateway} dev {topology.SWITCHES[0]}")
        for feature in configuration.features:
            await scene.apply_objects(feature)
        await scene.start_pods()
        yield scene
