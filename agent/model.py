"""The agent's own vocabulary, shared by the feature that decides (policies, pods, nodes) and the one that
programs (pipeline). Plain data: no I/O, no imports from other parts of the agent."""

from __future__ import annotations

import enum
import ipaddress
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

IPAddress = ipaddress.IPv4Address | ipaddress.IPv6Address
IPNetwork = ipaddress.IPv4Network | ipaddress.IPv6Network

# In place of a pod's key. An external node is told of no ExternalEntity but its own, whose name may change.
THIS_MACHINE = ("", "")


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
    ifname: str = "eth0"  # of the pod's end
    external: bool = False  # no pod's, but that of an external node itself; ``pod`` is its ExternalEntity

    @property
    def key(self) -> tuple[str, str]:
        """(namespace, pod name)"""
        return THIS_MACHINE if self.external else (self.namespace, self.pod)


class TrafficMode(enum.Enum):
    """How pods' packets travel between nodes; the values are those of trafficEncapMode (Antrea v2.7)."""

    ENCAP = "encap"  # through a tunnel
    NO_ENCAP = "noEncap"  # routed, by the node within its subnet and by the network beyond
    HYBRID = "hybrid"  # routed within a subnet, through a tunnel between subnets
    POLICY_ONLY = "networkPolicyOnly"  # as another CNI plugin, the primary, has arranged it

    @classmethod
    def parse(cls, text: str) -> TrafficMode:
        """Whatever its case. Raises ValueError."""
        for mode in cls:
            if mode.value.lower() == text.lower():
                return mode
        raise ValueError(f"{text!r} is no traffic mode")

    @property
    def tunnels(self) -> bool:
        """Whether there is a tunnel port."""
        return self in (TrafficMode.ENCAP, TrafficMode.HYBRID)

    @property
    def chained(self) -> bool:
        """Whether another CNI plugin gives pods their network, and this agent only enforces policies."""
        return self is TrafficMode.POLICY_ONLY


@dataclass(frozen=True, slots=True)
class RemoteNode:
    """A peer node as the tunnel and the routes need it: one pod CIDR and gateway address per family."""

    name: str
    transport_ips: tuple[IPAddress, ...]  # where it is reached: the far end of a tunnel, or the next hop
    pod_cidrs: tuple[IPNetwork, ...]

    @property
    def gateway_ips(self) -> tuple[IPAddress, ...]:
        """The first address of each pod CIDR belongs to the node's gateway (antrea-gw0)."""
        return tuple(cidr[1] for cidr in self.pod_cidrs)


@dataclass(frozen=True, slots=True)
class NodeConfig:
    """What the agent knows of its own node once br-int, the gateway and, where the traffic mode has one, the
    tunnel exist."""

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
    meters: bool = True  # the datapath can limit packets a second
    antrea_policy: bool = True  # whether there are tables for Antrea-native policies (gate AntreaPolicy)
    proxy: bool = False  # whether Services are balanced here (AntreaProxy), not by kube-proxy
    proxy_all: bool = False  # also NodePorts and external addresses (antreaProxy.proxyAll)
    dsr: bool = False  # whether answers may go to outside clients directly (gate LoadBalancerModeDSR)
    egress: bool = False  # whether pods may leave the cluster with Egress IPs (gate Egress, and a tunnel)
    traffic_shaping: bool = False  # whether their bandwidth is limited (gate EgressTrafficShaping)
    flow_export: bool = False  # the agent gets a copy of each denied packet (gate FlowExporter)
    mtu: int = 1450  # of the gateway and of pods' interfaces, tunnel overhead already taken off
    traffic_mode: TrafficMode = TrafficMode.ENCAP
    transport_subnets: tuple[IPNetwork, ...] = ()  # those of transport_ips: who is in them is a neighbour
    no_snat: bool = False  # pods' packets leave the cluster with the pods' own addresses
    random_ports: bool = False  # where not, each connection has a port of its own that nobody can guess
    ipsec: bool = False  # tunnels lead to one address of each node only: ``agent.traffic.ipsec_end``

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
    """An address clause that is a port of br-int: source of egress rules, destination of ingress rules."""

    number: int


class ServiceName(NamedTuple):
    """An address clause that is a Service, by whichever of its addresses packets come to it. By what the
    datapath recognizes them (the numbers of OpenFlow groups, which come and go) is its own affair."""

    namespace: str
    name: str


Address = IPAddress | IPNetwork | OFPort | ServiceName


class ServicePort(msgspec.Struct, frozen=True):
    """One alternative of a rule's service clause, names already resolved. No field set: any traffic."""

    protocol: str | None = None  # TCP, UDP, SCTP, ICMP, IGMP
    port: int | None = None
    end_port: int | None = None
    icmp_type: int | None = None
    icmp_code: int | None = None
    src_port: int | None = None
    src_end_port: int | None = None
    group: IPAddress | None = None  # where IGMP messages go


class L7Protocol(NamedTuple):
    """One alternative of a rule's l7Protocols. An empty field stands for anything."""

    name: str  # http or tls
    host: str = ""  # of TLS: the server name
    method: str = ""
    path: str = ""


@dataclass(frozen=True, slots=True)
class PolicyReference:
    """The object that a user wrote, as in NetworkPolicyReference."""

    type: str  # K8sNetworkPolicy, AntreaNetworkPolicy, AntreaClusterNetworkPolicy …
    namespace: str
    name: str
    uid: str

    def __str__(self) -> str:
        if self.type in ("AntreaClusterNetworkPolicy", "K8sClusterNetworkPolicy"):
            return f"{self.type}:{self.name}"
        return f"{self.type}:{self.namespace}/{self.name}"


class Precedence(NamedTuple):
    """Where a rule of an Antrea-native policy stands among all of them: what sorts first decides first."""

    tier: int  # the priority of the policy's tier
    policy: float  # the policy's priority in its tier
    rule: int  # the rule's place in its policy

    @property
    def is_baseline(self) -> bool:
        """The last two tiers decide behind Kubernetes policies."""
        return self.tier in (253, 254)


@dataclass(frozen=True, slots=True)
class PolicyRule:
    """A rule ready for the datapath: every name resolved, every member turned into an address.

    ``id`` says what the rule stands for (policy, rule, resolved service variant) and keeps its meaning over
    restarts: conjunction ids are remembered under it. Empty ``sources`` or ``destinations`` match nothing;
    "any" is written as a network of prefix length 0 for each family in use. ``isolated`` are the ports
    (egress: sources, ingress: destinations) whose traffic in this direction is dropped unless some rule
    allows it: Kubernetes' default deny.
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
    layer7: tuple[L7Protocol, ...] = ()  # of an Allow rule: its connections carry only this
    asking: frozenset[OFPort] = frozenset()  # egress to domain names: pods whose DNS answers have to wait
    on_node: bool = False  # applied to the node itself instead of pods; that side of the rule is empty
    staged: bool = False  # counted and logged, never enforced
