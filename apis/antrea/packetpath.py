"""The agent settings that decide which path a packet takes, published as an annotation of AntreaAgentInfo."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from apis.kubernetes.services import Service

ANNOTATION: Final = "node.antrea.io/packet-path"
MAX_HOST_ADDRESSES: Final = 256


class PacketPath(msgspec.Struct, frozen=True, rename="camel"):
    traffic_mode: str = "encap"
    userspace_datapath: bool = False
    proxy: bool = True
    proxy_all: bool = False
    load_balancer_ips: bool = msgspec.field(default=True, name="proxyLoadBalancerIPs")
    skip_services: tuple[str, ...] = ()
    service_proxy_name: str = ""
    node_port_addresses: tuple[str, ...] = ()
    dsr: bool = False
    dsr_by_default: bool = False
    node_hints: bool = False  # the feature gate PreferSameTrafficDistribution
    node_policies: bool = True  # the feature gate NodeNetworkPolicy
    exempt_ports: tuple[str, ...] = ()  # such as "10350/TCP": policies for Nodes never filter these
    filters_masqueraded: bool = False  # earlier agents exempt such connections on the userspace datapath
    multicast: bool = False
    guarded_tunnel_port: str = ""  # such as "6081/UDP": Pods cannot connect to it through the host
    host_addresses: tuple[str, ...] = ()  # of any interface, such as that of NodeLocal DNSCache
    tracks_shared_ips: bool = False  # earlier agents track no connection to an external IP

    def handles(self, service: Service, protocol: str) -> bool:
        """Return whether AntreaProxy balances the Service, rather than leaving it to kube-proxy."""
        labels = service.metadata.labels
        return (
            self.proxy
            and (labels.proxy_name if labels else None) == (self.service_proxy_name or None)
            and {"/".join(service.key), *service.cluster_ips[:1]}.isdisjoint(self.skip_services)
            and not (protocol == "SCTP" and self.userspace_datapath)
        )


def of_agent(agent_info: dict[str, Any]) -> PacketPath | None:
    """Return the settings in an AntreaAgentInfo, or None if the agent has not reported them."""
    annotations = agent_info.get("metadata", {}).get("annotations") or {}
    try:
        return msgspec.json.decode(annotations.get(ANNOTATION, ""), type=PacketPath)
    except msgspec.DecodeError:
        return None
