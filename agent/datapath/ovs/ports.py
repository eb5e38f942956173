"""The OVSDB representation of br-int's ports, and their external_ids (the keys of Antrea v2.7)."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from typing import Any

import msgspec

from agent.net.model import PodInterface, PoolSubnet

TYPE = "antrea-type"
GATEWAY = "gateway"
CONTAINER = "container"
TUNNEL = "tunnel"
TRAFFIC_CONTROL = "traffic-control"
SECONDARY = "secondary"  # the bridge for secondary networks, and its ports
LIVENESS = "liveness"  # the port by which OVS knows whether the agent runs
AF_XDP = "afxdp"  # the type of an Interface
LAYER7_PREFIX = "antrea-l7-"  # of Suricata's ports, which have the type TRAFFIC_CONTROL too
# Port columns that exclude a port from the flooding of ARP and neighbor discovery, which stays in VLAN 0.
# Unlike no-flood, they apply from the port's creation and survive OVS restarts. No packet is tagged.
UNFLOODED = {"tag": [4094]}

# Fixed ofports avoid 1..32767, which OVS assigns automatically.
TUNNEL_OFPORT = 32768
GATEWAY_OFPORT = 32769
UPLINK_OFPORT = 32770
LIVENESS_OFPORT = 32793

_USUAL_IFNAME = "eth0"


class Port(msgspec.Struct, frozen=True):
    """A port with one interface. ``ofport`` is 0 until vswitchd assigns it, and -1 on failure."""

    name: str
    type: str  # of the interface: "" for a veth, internal, geneve …
    ofport: int
    mac: str  # as asked for in OVSDB, else the device's own
    external_ids: Mapping[str, str] = msgspec.field(default_factory=dict)
    options: Mapping[str, str] = msgspec.field(default_factory=dict)
    ofport_request: int | None = None
    error: str = ""

    @property
    def antrea_type(self) -> str:
        return self.external_ids.get(TYPE, "")

    @property
    def of_traffic_control(self) -> bool:
        """Whether the agent created the port for a TrafficControl."""
        return self.antrea_type == TRAFFIC_CONTROL and not self.name.startswith(LAYER7_PREFIX)

    def leads_to(self, container_id: str, ifname: str) -> bool:
        """Whether this is the port of a container's interface."""
        ids = self.external_ids
        return ids.get("container-id") == container_id and ids.get("if-dev", _USUAL_IFNAME) == ifname

    def leads_elsewhere(self, container_id: str, ifname: str) -> bool:
        """Whether this is the port of another container, or of another interface of it."""
        return "container-id" in self.external_ids and not self.leads_to(container_id, ifname)


def gateway_columns(mac: str, mtu: int) -> dict[str, object]:
    """Return the columns of the gateway's Interface row."""
    return {"type": "internal", "ofport_request": [GATEWAY_OFPORT], "mac": [mac], "mtu_request": [mtu]}


def tunnel_columns(tunnel_type: str, port: int, csum: bool) -> dict[str, Any]:
    """Return the columns of the flow-based tunnel's Interface row."""
    options = {"key": "flow", "remote_ip": "flow"}
    if csum and tunnel_type in ("geneve", "vxlan"):
        options["csum"] = "true"
    if port:
        options["dst_port"] = str(port)
    return {"type": tunnel_type, "options": options, "ofport_request": [TUNNEL_OFPORT]}


def container_external_ids(interface: PodInterface, netns: str) -> dict[str, str]:
    ids = {
        TYPE: CONTAINER,
        "attached-mac": interface.mac,
        "container-id": interface.container_id,
        "ip-address": ",".join(str(ip) for ip in interface.ips),
        "pod-name": interface.pod,
        "pod-namespace": interface.namespace,
        "net-ns": netns,
    }
    if interface.ifname != _USUAL_IFNAME:
        ids["if-dev"] = interface.ifname
    if interface.pod_uid:
        ids["pod-uid"] = interface.pod_uid  # ours; upstream has no such key and ignores it
    if subnet := interface.subnet:
        ids["pool-gateway"] = f"{subnet.gateway}/{subnet.prefix_length}"
        ids["pool-vlan"] = str(subnet.vlan)
    return ids


def _pool_subnet(ids: Mapping[str, str]) -> PoolSubnet | None:
    if "pool-gateway" not in ids:
        return None
    gateway = ipaddress.ip_interface(ids["pool-gateway"])
    return PoolSubnet(gateway.network.prefixlen, gateway.ip, int(ids["pool-vlan"]))


def pod_interface(port: Port) -> PodInterface | None:
    """Decode a Pod interface from a port's external_ids. Return None for other ports and for invalid data."""
    ids = port.external_ids
    if port.antrea_type != CONTAINER:
        return None
    try:
        ips = tuple(ipaddress.ip_address(text) for text in ids.get("ip-address", "").split(",") if text)
        return PodInterface(
            name=port.name,
            namespace=ids["pod-namespace"],
            pod=ids["pod-name"],
            container_id=ids["container-id"],
            mac=ids["attached-mac"].lower(),
            ips=ips,
            ofport=port.ofport or port.ofport_request or 0,
            pod_uid=ids.get("pod-uid", ""),
            ifname=ids.get("if-dev", _USUAL_IFNAME),
            subnet=_pool_subnet(ids),
            netns=ids.get("net-ns", ""),
        )
    except (KeyError, ValueError):
        return None
