"""Describe the network of a cluster that has not joined yet, and so has published nothing."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv4Network, ip_network

from antctl.errors import CommandError
from antctl.install.addresses import probe_service_range
from antctl.kube.client import CONFIG, Kube, Object
from apis.multicluster.details import ClusterDetails
from client.resources import AGENT_INFOS, NODES, SERVICE_CIDRS
from computation.clusterset.peers import Cluster, Networks

_DEFAULT_PORTS = {"geneve": 6081, "vxlan": 4789}


def describe(kube: Kube, cluster_id: str, namespace: str, config: Object) -> Cluster:
    """``config`` is the member controller's. Unknown values are empty. Raises CommandError."""
    nodes = kube.items(NODES.path())
    addresses = [each for node in nodes for each in node.get("status", {}).get("addresses") or ()]
    configured = _ipv4(config.get("podCIDRs", ()))
    return Cluster(
        cluster_id,
        services=_ipv4([config.get("serviceCIDR", "")]) or _service_ranges(kube, namespace),
        pods=configured or _ipv4(each for node in nodes for each in node["spec"].get("podCIDRs") or ()),
        announced_pods=configured,
        hosts=_ipv4(each["address"] for each in addresses if each["type"].endswith("IP")),
        details=_tunnel(kube),
        allowed=_ipv4(config.get("allowedPeerCIDRs", ())),
    )


def _ipv4(texts: Iterable[str]) -> Networks:
    try:
        networks = [ip_network(text, strict=False) for text in texts if text]
    except ValueError as error:
        raise CommandError(
            f"{error}: check the Nodes, and the controller's serviceCIDR, podCIDRs and allowedPeerCIDRs"
        ) from error
    return tuple(each for each in networks if isinstance(each, IPv4Network))


def _service_ranges(kube: Kube, namespace: str) -> Networks:
    if found := kube.get(SERVICE_CIDRS.path("kubernetes")):
        return _ipv4(found["spec"]["cidrs"])
    return _ipv4(probe_service_range(kube, namespace))


def _tunnel(kube: Kube) -> ClusterDetails:
    from antctl.install.settings import Settings  # imported lazily: it loads the daemons' schemas

    mtus = (each.get("networkInfo", {}).get("podMTU") for each in kube.items(AGENT_INFOS.path()))
    mtu = min(filter(None, mtus), default=0)
    if not (config_map := kube.get(CONFIG)):
        return ClusterDetails(mtu=mtu)
    agent = Settings(config_map.get("data", {}))
    tunnel_type = str(agent.effective("tunnelType")).lower()
    encrypted = str(agent.get("multicluster.trafficEncryptionMode")).lower() == "wireguard"
    return ClusterDetails(
        tunnel_type=tunnel_type,
        tunnel_port=agent.get("tunnelPort") or _DEFAULT_PORTS.get(tunnel_type, 0),
        mtu=mtu,
        encryption="wireGuard" if encrypted else "none",
    )
