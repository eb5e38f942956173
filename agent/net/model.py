"""Data types shared by the agent's policy, Pod and Node logic and the flow pipeline.

This module does no I/O and imports nothing else from the agent.
"""

from __future__ import annotations

import enum
import ipaddress
import warnings
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import msgspec

from agent.net.tunnels import Tunnels

IPAddress = ipaddress.IPv4Address | ipaddress.IPv6Address
IPInterface = ipaddress.IPv4Interface | ipaddress.IPv6Interface
IPNetwork = ipaddress.IPv4Network | ipaddress.IPv6Network

# Replaces the Pod key on an external node, which receives only its own ExternalEntity (whose name may
# change).
THIS_MACHINE = ("", "")


class PoolSubnet(NamedTuple):
    """The physical subnet of a Pod whose address comes from an IPPool."""

    prefix_length: int
    gateway: IPAddress
    vlan: int


@dataclass(frozen=True, slots=True)
class PodInterface:
    """A pod's attachment to br-int, as recorded in the external_ids of its OVS port."""

    name: str  # the name of the OVS port and of the host end of the veth
    namespace: str
    pod: str
    container_id: str
    mac: str  # aa:bb:cc:dd:ee:ff
    ips: tuple[IPAddress, ...]
    ofport: int
    pod_uid: str = ""
    ifname: str = "eth0"  # the name inside the Pod
    external: bool = False  # an external node's own interface; ``pod`` is its ExternalEntity
    subnet: PoolSubnet | None = None  # only for a pool Pod in bridging mode
    netns: str = field(default="", compare=False)  # the path of the sandbox's network namespace

    @property
    def key(self) -> tuple[str, str]:
        """The Pod's (Namespace, name)."""
        return THIS_MACHINE if self.external else (self.namespace, self.pod)


class Acceleration(enum.Enum):
    """The values of ovsAcceleration: how the userspace datapath exchanges packets with devices."""

    NONE = "none"
    SEGMENTATION_OFFLOAD = "segmentationOffload"
    AF_XDP = "afxdp"


class TunnelUse(enum.Enum):
    """What a Node has a tunnel port for."""

    NONE = "none"  # it has no such port
    EGRESS = "egress"  # only Egress traffic: the Node is healthy without the tunnel
    PODS = "pods"  # traffic between Pods, of this cluster or of several, and any Egress traffic


class TrafficMode(enum.Enum):
    """How pods' packets travel between nodes; the values are those of trafficEncapMode (Antrea v2.7)."""

    ENCAP = "encap"  # through a tunnel
    NO_ENCAP = "noEncap"  # routed, by the node within its subnet and by the network beyond
    HYBRID = "hybrid"  # routed within a subnet, through a tunnel between subnets
    POLICY_ONLY = "networkPolicyOnly"  # routed by the primary CNI plugin

    @classmethod
    def parse(cls, text: str) -> TrafficMode:
        """Parse a mode name, ignoring case. Raises ValueError."""
        for mode in cls:
            if mode.value.lower() == text.lower():
                return mode
        raise ValueError(f"{text!r} is no traffic mode")

    @property
    def tunnels(self) -> bool:
        """Whether traffic between Pods can use a tunnel. ``tunnel_use`` says if there is a tunnel port."""
        return self in (TrafficMode.ENCAP, TrafficMode.HYBRID)

    @property
    def routes(self) -> bool:
        """Whether traffic to the Pod CIDRs of other Nodes can leave through the host, without a tunnel."""
        return self in (TrafficMode.NO_ENCAP, TrafficMode.HYBRID)

    def supports_egress(self, *, bridging: bool) -> bool:
        return not (self.chained or bridging)

    def tunnel_use(self, *, egress: bool, multicluster: bool) -> TunnelUse:
        """Return what a Node with these features has a tunnel port for."""
        if self.tunnels or multicluster:
            return TunnelUse.PODS
        return TunnelUse.EGRESS if egress else TunnelUse.NONE

    @property
    def chained(self) -> bool:
        """Whether another CNI plugin gives pods their network, and this agent only enforces policies."""
        return self is TrafficMode.POLICY_ONLY


@dataclass(frozen=True, slots=True)
class RemoteNode:
    """A peer Node's tunnel and routing data: one Pod CIDR and gateway address per IP family."""

    name: str
    transport_ips: tuple[IPAddress, ...]  # the tunnel endpoint or next hop
    pod_cidrs: tuple[IPNetwork, ...]
    # During a migration from another network plugin:
    shared_route: bool = False  # that plugin has its own route to the peer, which must stay
    unmoved: bool = False  # that route carries the traffic, because one of the two Nodes has not moved

    @property
    def gateway_ips(self) -> tuple[IPAddress, ...]:
        """The Node's gateway (antrea-gw0) IPs: the first address of each Pod CIDR."""
        return tuple(cidr[1] for cidr in self.pod_cidrs)


@dataclass(frozen=True, slots=True)
class NodeConfig:
    """The local Node's network configuration, available once br-int, the gateway and any tunnel
    port exist.
    """

    name: str
    transport_ips: tuple[IPAddress, ...]
    pod_cidrs: tuple[IPNetwork, ...]  # none where another CNI plugin gives pods their addresses
    gateway_name: str  # antrea-gw0
    gateway_mac: str
    gateway_ips: tuple[IPAddress, ...]  # one of each family that pods may use
    gateway_ofport: int
    tunnel_ofport: int  # 0: there is no tunnel
    uplink_ofport: int | None = None
    external: bool = False  # an ExternalNode, named NAMESPACE/NAME: no pods, and nothing is routed
    userspace_datapath: bool = False  # datapath_type=netdev: no marks across taps, SCTP stateless
    meters: bool = True  # the datapath supports OpenFlow meters
    antrea_policy: bool = True  # whether there are tables for Antrea-native policies (gate AntreaPolicy)
    proxy: bool = False  # whether Services are balanced here (AntreaProxy), not by kube-proxy
    proxy_all: bool = False  # also NodePorts and external addresses (antreaProxy.proxyAll)
    dsr: bool = False  # direct server return to external clients (gate LoadBalancerModeDSR)
    egress: bool = False  # whether pods may leave the cluster with Egress IPs (gate Egress, and a tunnel)
    traffic_shaping: bool = False  # whether their bandwidth is limited (gate EgressTrafficShaping)
    flow_export: bool = False  # the agent gets a copy of each denied packet (gate FlowExporter)
    mtu: int = 1450  # of the gateway and of pods' interfaces, tunnel overhead already taken off
    traffic_mode: TrafficMode = TrafficMode.ENCAP
    transport_subnets: tuple[IPNetwork, ...] = ()  # of transport_ips; Nodes in them are on-link
    no_snat: bool = False  # pods' packets leave the cluster with the pods' own addresses
    random_ports: bool = False  # SNAT uses fully random source ports
    ipsec: bool = False  # tunnels use only one address of each Node: ``agent.net.traffic.ipsec_end``
    multicast: bool = False  # multicast.enable, and the gate Multicast
    bgp: bool = False  # routers may send traffic for any Service address here (gate BGPPolicy)
    traffic_control: bool = False  # whether there is a table for the gate TrafficControl
    multicluster: bool = False  # multicluster.enableGateway, and the gate Multicluster
    tunnel_type: str = ""  # empty: there is no tunnel
    tunnel_port: int = 0  # 0: the type's default
    tunnel_packets_from_pods: bool = False  # allowTunnelPacketsFromPods
    nft_fib: bool = True  # the kernel has nftables' fib expression
    node_ips: tuple[IPAddress, ...] = ()  # as in the Node object when the agent started
    transport_mtu: int = 0
    egress_mtu: int = 0  # of a tunnel that only Egress uses, for which ``mtu`` leaves no room; otherwise 0
    egress_problem: str = ""  # why this host cannot run Egress, although the settings enable it
    acceleration: Acceleration = Acceleration.NONE  # what the userspace datapath really runs with
    acceleration_problem: str = ""  # why that is not the configured mode
    userspace_port_translation: bool = False  # that datapath can change a source port that collides
    egress_unsupported: bool = False  # the gate Egress is on in bridging or chained mode

    @property
    def egress_only_drops(self) -> bool:
        """Whether Pods get no Egress IPs here, so that strict Egresses drop their traffic."""
        return self.egress_unsupported or bool(self.egress_problem)

    @property
    def tunnel_use(self) -> TunnelUse:
        return self.traffic_mode.tunnel_use(egress=self.egress, multicluster=self.multicluster)

    @property
    def tunnels(self) -> Tunnels | None:
        return Tunnels(self.tunnel_type, self.tunnel_port) if self.tunnel_type else None

    @property
    def tunnel_needs_ipv4(self) -> bool:
        """Whether the tunnel is the kernel's GRE device, which sends only IPv4 but carries both families."""
        return self.tunnel_type == "gre" and not self.userspace_datapath

    @property
    def ipv4(self) -> bool:
        return any(ip.version == 4 for ip in self.gateway_ips)

    @property
    def ipv6(self) -> bool:
        return any(ip.version == 6 for ip in self.gateway_ips)


class Direction(enum.Enum):
    INGRESS = "In"
    EGRESS = "Out"


class Action(enum.Enum):
    ALLOW = "Allow"
    DROP = "Drop"
    REJECT = "Reject"
    PASS = "Pass"


class OFPort(msgspec.Struct, frozen=True):
    """An OpenFlow port of br-int, as the source of an egress rule or the destination of an ingress rule."""

    number: int


class ServiceName(NamedTuple):
    """An address clause that matches traffic to any address of a Service. The datapath resolves it to the
    Service's current OpenFlow group IDs.
    """

    namespace: str
    name: str


class IdentityBlock(msgspec.Struct, frozen=True, gc=False):
    """The label identities that equal ``value`` in the bits of ``mask``, as a source in another cluster."""

    value: int
    mask: int


Address = IPAddress | IPNetwork | OFPort | ServiceName | IdentityBlock


def has_ipv6_groups(addresses: Iterable[Address]) -> bool:
    """Deprecated. Return whether one of the addresses is a block of IPv6 multicast groups."""
    warnings.warn("has_ipv6_groups is deprecated: use is_multicast", DeprecationWarning, stacklevel=2)
    return any(type(each) is ipaddress.IPv6Network and each.is_multicast for each in addresses)


class ServicePort(msgspec.Struct, frozen=True):
    """One protocol and port entry of a rule, with named ports resolved. If empty, it matches all traffic."""

    protocol: str | None = None  # TCP, UDP, SCTP, ICMP, IGMP
    port: int | None = None
    end_port: int | None = None
    icmp_type: int | None = None
    icmp_code: int | None = None
    src_port: int | None = None
    src_end_port: int | None = None
    group: IPAddress | None = None  # the destination of IGMP messages
    igmp_type: int | None = None
    igmp_group: str = ""  # the rule's groupAddress


class L7Protocol(NamedTuple):
    """One entry of a rule's l7Protocols. An empty field matches anything."""

    name: str  # http or tls
    host: str = ""  # for TLS, the server name
    method: str = ""
    path: str = ""


@dataclass(frozen=True, slots=True)
class PolicyReference:
    """A reference to the original policy that a user created (a NetworkPolicyReference)."""

    type: str  # K8sNetworkPolicy, AntreaNetworkPolicy, AntreaClusterNetworkPolicy …
    namespace: str
    name: str
    uid: str

    def __str__(self) -> str:
        if self.type in ("AntreaClusterNetworkPolicy", "K8sClusterNetworkPolicy"):
            return f"{self.type}:{self.name}"
        return f"{self.type}:{self.namespace}/{self.name}"


class Precedence(NamedTuple):
    """The evaluation order of an Antrea-native rule; lower values are evaluated first."""

    tier: int  # the priority of the policy's tier
    policy: float  # the policy's priority in its tier
    rule: int  # the rule's place in its policy

    @property
    def is_baseline(self) -> bool:
        """Whether the rule is in one of the last two tiers, which are evaluated after Kubernetes policies."""
        return self.tier in (253, 254)


@dataclass(frozen=True, slots=True)
class PolicyRule:
    """A rule ready for the datapath, with all names and group members resolved to addresses.

    ``id`` identifies the policy, rule and resolved service variant. It is stable across restarts, and
    conjunction IDs are stored under it. Empty ``sources`` or ``destinations`` match nothing; "any" is a /0
    network for each IP family in use. ``isolated`` lists the ports (egress: sources, ingress: destinations)
    that are subject to Kubernetes' default deny in this direction.
    """

    id: str
    policy: PolicyReference
    direction: Direction
    sources: frozenset[Address]
    destinations: frozenset[Address]
    services: tuple[ServicePort, ...] = ()  # empty: any traffic
    action: Action | None = Action.ALLOW  # None: only isolation (the synthetic deny rule)
    isolated: frozenset[Address] = field(default_factory=frozenset)
    precedence: Precedence | None = None  # None: a Kubernetes policy, whose rules have no order
    enable_logging: bool = False
    name: str = ""
    log_label: str = ""
    layer7: tuple[L7Protocol, ...] = ()  # restricts the requests that an Allow rule permits
    asking: frozenset[OFPort] = frozenset()  # FQDN egress rules: Pods whose DNS responses are held
    on_node: bool = False  # applied to the node itself instead of pods; that side of the rule is empty
    staged: bool = False  # counted and logged, never enforced
    ends_connections: bool = False  # its policy also ends the open connections that it denies

    def fail_closed(self) -> PolicyRule | None:
        """Return a deny-only version of this rule, or None if omitting the rule allows no extra traffic."""
        if self.staged:
            return None
        if self.isolated:
            return replace(self, action=None)
        if self.action is Action.PASS or self.layer7:
            return replace(self, action=Action.DROP, layer7=())
        return self if self.action in (Action.DROP, Action.REJECT) else None
