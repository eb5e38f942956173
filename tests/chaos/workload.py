"""Create the permanent Pods and features, and define the paths that must be allowed and denied."""

from __future__ import annotations

from dataclasses import replace

from client.resources import EGRESSES, SERVICES
from client.rest import RestClient
from lab import apply
from lab.clusterset import ClusterSet
from lab.errors import LabError
from lab.handle import Lab
from lab.pods import pod
from tests.chaos import pools
from tests.chaos.cluster import MANIFESTS
from tests.chaos.recovery import require
from tests.chaos.schedule import PEER, Mode
from tests.chaos.traffic import Path, Traffic
from tests.chaos.verdicts import Needs, Route
from tests.e2e.upgrades import document
from tests.support.multicast import PORT, Host
from tests.support.patience import stretched

PODS = {
    "billing": "node-1",
    "client": "node-2",
    "api": "node-2",
    "web": "node-3",
    "db": "node-3",
    "crawler": "node-3",
    "backup": "node-2",
    "files": "node-3",
}
POOL_PODS = ("backup", "files")
CLUSTER_IP, EGRESS_IP = "10.96.0.80", "172.31.0.100"  # as in manifests/features.yaml


async def apply_manifest(client: RestClient, name: str) -> None:
    """Apply a file, retrying until the webhooks serve and know the objects that it refers to."""
    await require(name, lambda: apply.apply_all(client, apply.read([MANIFESTS / name])))


async def create(lab: Lab, client: RestClient, mode: Mode) -> Traffic:
    """Create everything except the policies, and return the traffic, which is not started yet."""
    await apply_manifest(client, "features.yaml")
    await apply_manifest(client, "networks.yaml")
    for name, node in PODS.items():
        labels = {"name": name, "role": "client" if name == "client" else "server"}
        manifest = pod(name, labels, ports=(), node=node)
        await apply.apply_all(client, [pools.with_pools(manifest) if name in POOL_PODS else manifest])
    pods = await lab.wait_pods_ready(client, [f"default/{name}" for name in PODS], stretched(60))
    hosts = {each.name: Host.of(each) for each in pods}
    hosts |= {"outside": Host.outside(lab), "node-2": Host(str(lab.node_netns("node-2")), "172.31.0.2")}

    async def egress_node() -> str:
        egress = (await client.request("GET", EGRESSES.path("billing"))).json()
        return str(egress.get("status", {}).get("egressNode", ""))

    if mode is Mode.BRIDGING:
        if set((await pools.allocations(client, pools.PRIMARY)).values()) != set(POOL_PODS):
            raise LabError(f"the Pods {POOL_PODS} have no addresses from the IPPool {pools.PRIMARY}")
    else:
        await require("the Egress IP", egress_node)
    allowed, denied = _paths(hosts, await egress_node(), mode)
    allowed.append(await _secondary_path(client, hosts))
    if mode is Mode.MULTICLUSTER:
        remote, address = await _import_service(ClusterSet(lab.name), client)
        # A connection can cross any gateway, and must survive the loss of one.
        route = Route(frozenset({PODS["client"], PEER}), Needs.UNDERLAY)
        allowed.append(Path("imported Service", hosts["client"], remote, 8080, route, (address, 8080)))
        route = Route(frozenset({PODS["web"], PEER}), Needs.UNDERLAY)
        allowed.append(Path("from another cluster", remote, hosts["web"], 80, route))
        denied.append(Path("NetworkPolicy for another cluster", remote, hosts["web"], 81, route))
    return Traffic(allowed, denied)


async def _secondary_path(client: RestClient, hosts: dict[str, Host]) -> Path:
    """Return a path through the secondary network, which has its own links between the nodes."""
    addresses = {name: ip for ip, name in (await pools.allocations(client, pools.SECONDARY)).items()}
    source, server = (Host(hosts[name].netns, addresses[name]) for name in POOL_PODS)
    return Path("secondary network", source, server, 80, Route(frozenset(PODS[name] for name in POOL_PODS)))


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


def _paths(hosts: dict[str, Host], egress_node: str, mode: Mode) -> tuple[list[Path], list[Path]]:
    """Return the allowed and the denied paths."""

    def path(
        name: str,
        source: str,
        server: str,
        port: int,
        needs: Needs = Needs.NOTHING,
        via: tuple[str, int] | None = None,
        transit: str = "",
    ) -> Path:
        nodes = frozenset(PODS.get(end, end) for end in (source, server, transit) if end)
        route = Route(nodes, needs | Needs.UNDERLAY if len(nodes) > 1 else needs, transit)
        return Path(name, hosts[source], hosts[server], port, route, via)

    allowed = [
        path("same node", "db", "web", 80),
        path("staged policy", "billing", "db", 80),
        path("between nodes", "client", "billing", 80),
        path("ClusterIP", "client", "web", 80, via=(CLUSTER_IP, 80)),
        path("NodePort", "outside", "web", 80, Needs.NFTABLES, ("172.31.0.2", 30080), transit="node-2"),
        path("allowed name", "crawler", "outside", 8080, Needs.NFTABLES | Needs.DNS_INTERCEPTION),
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
        path("Node policy", "outside", "node-2", 86, Needs.NFTABLES),
        path("address without an allowed name", "crawler", "billing", 80),
        replace(path("denied URL", "client", "api", 80, Needs.SURICATA), url="/private"),
        path("denied group", "client", "db", PORT, Needs.MULTICAST, ("239.1.1.2", PORT)),
        path("NetworkPolicy between pool Pods", "backup", "files", 81),
    ]
    if mode is Mode.BRIDGING:
        allowed += [
            path("between pool Pods", "backup", "files", 80, Needs.NFTABLES),
            path("to a pool Pod", "outside", "files", 80, Needs.NFTABLES),
            path("ClusterIP from a pool Pod", "backup", "web", 80, Needs.NFTABLES, (CLUSTER_IP, 80)),
        ]
        denied.append(path("NetworkPolicy for a pool Pod", "outside", "files", 81))
    else:
        needs = Needs.NFTABLES | Needs.EGRESS_IP
        egress = path("Egress", "billing", "outside", 8080, needs, transit=egress_node)
        allowed.append(replace(egress, seen_as=EGRESS_IP))
    return allowed, denied
