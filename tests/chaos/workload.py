"""Create the permanent Pods and features, and define the paths that must be allowed and denied."""

from __future__ import annotations

from dataclasses import replace

from client.resources import EGRESSES, SERVICES
from client.resources import PODS as POD_OBJECTS
from client.rest import RestClient
from lab import apply, gates
from lab.clusterset import ClusterSet
from lab.errors import LabError
from lab.handle import Lab
from lab.nodes import netns
from lab.pods import pod
from tests.chaos import hosts, pools
from tests.chaos.clients import FEATURES, Clients
from tests.chaos.cluster import MANIFESTS
from tests.chaos.recovery import require
from tests.chaos.schedule import NODES, PEER, Mode
from tests.chaos.traffic import Path
from tests.chaos.verdicts import Needs, Route
from tests.e2e.upgrades import document
from tests.support.multicast import PORT, Host
from tests.support.patience import stretched

PODS = {
    "billing": "node-1",
    "shop": "node-1",
    "client": "node-2",
    "api": "node-2",
    "web": "node-3",
    "db": "node-3",
    "crawler": "node-3",
    "backup": "node-2",
    "files": "node-3",
}
POOL_PODS = ("backup", "files")
# As in manifests/features.yaml.
CLUSTER_IP, PARTNER_SERVER = "10.96.0.80", "172.31.0.193"
EGRESS_IPS = {
    "billing": ("172.31.0.100",),
    "shop": ("172.31.0.130", "172.31.0.131"),
    "partner": ("172.31.0.139",),
}


async def apply_manifest(client: RestClient, name: str) -> None:
    """Apply a file, retrying until the webhooks serve and know the objects that it refers to."""
    await require(name, lambda: apply.apply_all(client, apply.read([MANIFESTS / name])))


class Workload:
    def __init__(self, lab: Lab, client: RestClient, mode: Mode) -> None:
        self._lab, self._client, self._mode = lab, client, mode
        self._remote, self._imported_ip = hosts.ABSENT, ""
        self._node_inode: int | None = None
        self.clients = Clients(lab, client, nodes=NODES[:2], endpoints=NODES[1:])
        if mode is Mode.BRIDGING:
            self.clients.features = FEATURES - {"Egress"}

    async def create(self) -> None:
        """Create everything except the policies."""
        await apply_manifest(self._client, "features.yaml")
        await apply_manifest(self._client, "networks.yaml")
        if gates.has_bgp(self._lab.directory.facts()):
            await apply_manifest(self._client, "bgp.yaml")
        await require("the permanent Pods", self.restore_pods)
        if self._mode is not Mode.BRIDGING:
            await netns.batch(self._lab.directory.control_netns, f"address add {PARTNER_SERVER} dev lo\n")
            await require("the Egress IPs", self._egress_ips_are_assigned)
        if self._mode is Mode.MULTICLUSTER:
            self._remote, self._imported_ip = await _import_service(ClusterSet(self._lab.name), self._client)

    async def _egress_ips_are_assigned(self) -> bool:
        egresses = [(await self._client.request("GET", EGRESSES.path(name))).json() for name in EGRESS_IPS]
        return all(egress.get("status", {}).get("egressNode") for egress in egresses)

    async def restore_pods(self) -> bool:
        """Create the permanent Pods that are missing. Return True if all are ready, or raise LabError."""
        items = (await self._client.request("GET", POD_OBJECTS.path(namespace="default"))).json()["items"]
        existing = {item["metadata"]["name"]: item["metadata"] for item in items}
        for name in sorted(PODS.keys() - existing.keys()):
            labels = {"name": name, "role": "client" if name == "client" else "server"}
            manifest = pod(name, labels, ports=(), node=PODS[name], grace=1)
            await apply.apply_all(
                self._client, [pools.with_pools(manifest) if name in POOL_PODS else manifest]
            )
        if terminating := [name for name in PODS if "deletionTimestamp" in existing.get(name, ())]:
            raise LabError(f"still terminating: {', '.join(terminating)}")
        await self._lab.wait_pods_ready(self._client, [f"default/{name}" for name in PODS], timeout=0)
        return True

    async def check_addresses(self) -> bool:
        """Return True if exactly the permanent Pods' addresses are allocated. Raises LabError otherwise."""
        pods = self._pods()
        pooled = {hosts.secondary(pods[name]).ip: name for name in POOL_PODS}
        if self._mode is Mode.BRIDGING:
            pooled |= {pods[name].ip: name for name in POOL_PODS}
        expected = {each.ip for each in pods.values()} - pooled.keys() | self.clients.pod_ips()
        found = {path.name for node in NODES for path in self._lab.directory.node(node).cni.rglob("10.*")}
        if found != expected:
            raise LabError(f"the nodes have allocated {sorted(found)} instead of {sorted(expected)}")
        return await pools.check_allocations(self._client, pooled)

    def _pods(self) -> dict[str, Host]:
        running = {node: hosts.of_pods(self._lab, node) for node in NODES}
        return {name: running[node].get(name, hosts.ABSENT) for name, node in PODS.items()}

    def paths(self) -> tuple[list[Path], list[Path]]:
        """Return the allowed and the denied paths, with their current ends."""
        lab, remote = self._lab, self._remote
        node = Host(str(lab.node_netns("node-2")), hosts.of_node(lab, "node-2").underlay[0])
        # After a reboot, another namespace has the same name. One absence makes the servers move there.
        before, self._node_inode = self._node_inode, netns.inode(lab.directory.node_netns("node-2"))
        ends = self._pods() | {"outside": Host.outside(lab)}
        ends["partner"] = ends["outside"]._replace(ip=PARTNER_SERVER)
        ends["node-2"] = node if before and before == self._node_inode else hosts.ABSENT
        allowed, denied = _paths(ends, node.ip, self._mode)
        # The secondary network has its own links between the nodes.
        source, server = (hosts.secondary(ends[name]) for name in POOL_PODS)
        nodes = frozenset(PODS[name] for name in POOL_PODS)
        allowed.append(Path("secondary network", source, server, 80, Route(nodes, pods=nodes)))
        if self._mode is Mode.MULTICLUSTER:
            # A connection can cross any gateway, and must survive the loss of one.
            outbound, inbound = (
                Route(frozenset({PODS[name], PEER}), Needs.UNDERLAY, pods=frozenset({PODS[name]}))
                for name in ("client", "web")
            )
            allowed.append(
                Path("imported Service", ends["client"], remote, 8080, outbound, (self._imported_ip, 8080))
            )
            allowed.append(Path("from another cluster", remote, ends["web"], 80, inbound))
            denied.append(Path("NetworkPolicy for another cluster", remote, ends["web"], 81, inbound))
        return allowed, denied


async def _import_service(clusterset: ClusterSet, client: RestClient) -> tuple[Host, str]:
    """Export a Service from the other cluster. Return its Pod, and its address in this cluster."""
    peer, labels = clusterset.cluster(PEER), {"name": "remote"}
    objects = [
        pod("remote", labels, ports=()),
        document("Service", "remote", {"selector": labels, "ports": [{"port": 8080}]}, "v1"),
        {
            "apiVersion": "multicluster.x-k8s.io/v1alpha1",
            "kind": "ServiceExport",
            "metadata": {"name": "remote"},
        },
    ]
    async with peer.client() as peer_client:
        await apply.apply_all(peer_client, objects)
        (remote,) = await peer.wait_pods_ready(peer_client, ["default/remote"], stretched(60))
    path = SERVICES.path("antrea-mc-remote", "default")
    await require("the imported Service", lambda: client.request("GET", path))
    return Host.of(remote), (await client.request("GET", path)).json()["spec"]["clusterIP"]


def _paths(ends: dict[str, Host], node_ip: str, mode: Mode) -> tuple[list[Path], list[Path]]:
    """Return the allowed and the denied paths."""

    def path(
        name: str,
        source: str,
        server: str,
        port: int,
        needs: Needs = Needs.NOTHING,
        via: tuple[str, int] | None = None,
        addressed: str = "",
    ) -> Path:
        nodes = frozenset(PODS.get(end, end) for end in (source, server, addressed) if end)
        pods = frozenset(PODS[end] for end in (source, server) if end in PODS)
        route = Route(nodes, needs | Needs.UNDERLAY if len(nodes) > 1 else needs, pods, addressed)
        return Path(name, ends[source], ends[server], port, route, via)

    def egress_path(name: str, source: str, server: str, egress: str, needs: Needs = Needs.NOTHING) -> Path:
        needs |= Needs.EGRESS_IP | (Needs.EGRESS_LIST if len(EGRESS_IPS[egress]) > 1 else Needs.NOTHING)
        return replace(path(name, source, server, 8080, needs), seen_as=EGRESS_IPS[egress])

    allowed = [
        path("same node", "db", "web", 80),
        path("staged policy", "billing", "db", 80),
        path("between nodes", "client", "billing", 80),
        path("ClusterIP", "client", "web", 80, via=(CLUSTER_IP, 80)),
        path("NodePort", "outside", "web", 80, via=(node_ip, 30080), addressed="node-2"),
        path("allowed name", "crawler", "outside", 8080, Needs.DNS_INTERCEPTION, addressed="node-3"),
        path("allowed URL", "client", "api", 80, Needs.SURICATA),
        path("allowed group", "client", "db", PORT, Needs.MULTICAST, ("239.1.1.1", PORT)),
    ]
    denied = [
        path("NetworkPolicy", "db", "web", 81),
        path("NetworkPolicy behind a Service", "client", "web", 81, via=(CLUSTER_IP, 81)),
        path("Antrea ClusterNetworkPolicy", "client", "db", 81),
        path("Antrea NetworkPolicy", "client", "billing", 82),
        path("AdminNetworkPolicy", "billing", "client", 83),
        path("BaselineAdminNetworkPolicy", "billing", "db", 84),
        path("ClusterNetworkPolicy", "db", "billing", 85),
        path("Node policy", "outside", "node-2", 86, Needs.NODE_POLICY),
        path("address without an allowed name", "crawler", "billing", 80),
        replace(path("denied URL", "client", "api", 80, Needs.SURICATA), url="/private"),
        path("denied group", "client", "db", PORT, Needs.MULTICAST, ("239.1.1.2", PORT)),
        path("NetworkPolicy between pool Pods", "backup", "files", 81),
    ]
    if mode is Mode.BRIDGING:
        allowed += [
            path("between pool Pods", "backup", "files", 80),
            path("to a pool Pod", "outside", "files", 80),
            path("ClusterIP from a pool Pod", "backup", "web", 80, via=(CLUSTER_IP, 80)),
        ]
        denied.append(path("NetworkPolicy for a pool Pod", "outside", "files", 81))
    else:
        allowed += [
            egress_path("Egress", "billing", "outside", "billing"),
            # If the partner's Egress has no address, the Pod's strict one applies.
            egress_path("Egress by destination", "shop", "partner", "partner", Needs.STRICT_EGRESS),
            egress_path("two Egress IPs", "shop", "outside", "shop", Needs.STRICT_EGRESS),
            egress_path("two Egress IPs, one local", "client", "outside", "shop", Needs.STRICT_EGRESS),
        ]
        denied.append(path("strict Egress without an address", "db", "outside", 8080))
    return allowed, denied
