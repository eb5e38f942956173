"""Declare the pipeline's tables by stage, and number those that the enabled features need (Antrea v2.7).

Within a pipeline, packets traverse tables in declaration order. Unneeded tables are omitted, and the rest are
numbered from 0 across all pipelines. Names, order and numbers thus match upstream's for the same features.
"""

from __future__ import annotations

import enum
import hashlib
from collections.abc import Iterable, Mapping

import msgspec

from agent.net.model import NodeConfig


class PipelineKind(enum.IntEnum):
    """The separate pipelines for each kind of packet, in the order in which their tables are numbered."""

    ROOT = 0
    ARP = 1
    IP = 2
    MULTICAST = 3
    NON_IP = 4
    LEARNED = 5  # learned flows; not in upstream, and last so that it shifts no table number


class Stage(enum.IntEnum):
    """The stages of packet processing, in order."""

    START = 0
    CLASSIFIER = 1
    VALIDATION = 2
    CONNTRACK_STATE = 3
    PRE_ROUTING = 4
    EGRESS_SECURITY = 5
    ROUTING = 6
    POST_ROUTING = 7
    SWITCHING = 8
    INGRESS_SECURITY = 9
    CONNTRACK = 10
    OUTPUT = 11


class Feature(enum.Enum):
    """A pipeline feature that requires tables."""

    ROOT = "Root"
    POD_CONNECTIVITY = "PodConnectivity"
    NETWORK_POLICY = "NetworkPolicy"
    ANTREA_POLICY = "AntreaPolicy"
    SERVICE = "Service (AntreaProxy)"
    SERVICE_OFF = "Service (AntreaProxy disabled)"
    PROXY_ALL = "AntreaProxy for NodePorts and external addresses"
    DSR = "LoadBalancerModeDSR"
    IPV4 = "IPv4"
    IPV6 = "IPv6"
    MULTICAST = "Multicast"
    EGRESS = "Egress"
    EGRESS_DROPS = "Strict Egresses in a mode without Egress IPs"
    TRAFFIC_SHAPING = "EgressTrafficShaping"
    TRAFFIC_CONTROL = "TrafficControl"
    STATELESS_SCTP = "SCTP without connection tracking"
    PORT_TRANSLATION = "Translation of colliding source ports"


class Table(msgspec.Struct, frozen=True):
    """A declared table. ``drops``: a packet that no flow matches is dropped, else it goes to the next
    table."""

    name: str
    stage: Stage
    pipeline: PipelineKind
    needs: frozenset[Feature]
    drops: bool = False
    own_miss: bool = False  # a feature provides the table-miss flow
    learned: bool = False  # filled by learn actions; the agent does not manage those flows


def _table(
    name: str,
    stage: Stage,
    pipeline: PipelineKind,
    *needs: Feature,
    drops: bool = False,
    own_miss: bool = False,
    learned: bool = False,
) -> Table:
    return Table(name, stage, pipeline, frozenset(needs), drops, own_miss, learned)


_ROOT, _PODS, _POLICY = Feature.ROOT, Feature.POD_CONNECTIVITY, Feature.NETWORK_POLICY
_NATIVE, _SERVICE = Feature.ANTREA_POLICY, Feature.SERVICE
_IP, _ARP = PipelineKind.IP, PipelineKind.ARP

ROOT_CLASSIFIER = _table("PipelineRootClassifier", Stage.START, PipelineKind.ROOT, _ROOT, drops=True)
ARP_SPOOF_GUARD = _table("ARPSpoofGuard", Stage.VALIDATION, _ARP, _PODS, Feature.IPV4, drops=True)
ARP_RESPONDER = _table("ARPResponder", Stage.OUTPUT, _ARP, _PODS, Feature.IPV4)
CLASSIFIER = _table("Classifier", Stage.CLASSIFIER, _IP, _PODS, drops=True)
SPOOF_GUARD = _table("SpoofGuard", Stage.VALIDATION, _IP, _PODS, drops=True)
IPV6 = _table("IPv6", Stage.VALIDATION, _IP, _PODS, Feature.IPV6)
UN_SNAT = _table("UnSNAT", Stage.CONNTRACK_STATE, _IP, _SERVICE)
CONNTRACK_ZONE = _table("ConntrackZone", Stage.CONNTRACK_STATE, _IP, _ROOT)
CONNTRACK_STATE = _table("ConntrackState", Stage.CONNTRACK_STATE, _IP, _ROOT, own_miss=True)
PRE_ROUTING_CLASSIFIER = _table("PreRoutingClassifier", Stage.PRE_ROUTING, _IP, _SERVICE)
NODE_PORT_MARK = _table("NodePortMark", Stage.PRE_ROUTING, _IP, _SERVICE, Feature.PROXY_ALL)
SESSION_AFFINITY = _table("SessionAffinity", Stage.PRE_ROUTING, _IP, _SERVICE, own_miss=True, learned=True)
SERVICE_LB = _table("ServiceLB", Stage.PRE_ROUTING, _IP, _SERVICE)
DSR_SERVICE_MARK = _table("DSRServiceMark", Stage.PRE_ROUTING, _IP, _SERVICE, Feature.DSR)
ENDPOINT_DNAT = _table("EndpointDNAT", Stage.PRE_ROUTING, _IP, _SERVICE)
DNAT = _table("DNAT", Stage.PRE_ROUTING, _IP, Feature.SERVICE_OFF)
ANTREA_POLICY_EGRESS_RULE = _table("AntreaPolicyEgressRule", Stage.EGRESS_SECURITY, _IP, _NATIVE)
EGRESS_RULE = _table("EgressRule", Stage.EGRESS_SECURITY, _IP, _POLICY)
EGRESS_DEFAULT_RULE = _table("EgressDefaultRule", Stage.EGRESS_SECURITY, _IP, _POLICY)
EGRESS_METRIC = _table("EgressMetric", Stage.EGRESS_SECURITY, _IP, _POLICY)
L3_FORWARDING = _table("L3Forwarding", Stage.ROUTING, _IP, _PODS, own_miss=True)
EGRESS_MARK = _table("EgressMark", Stage.ROUTING, _IP, Feature.EGRESS, own_miss=True)
EGRESS_QOS = _table("EgressQoS", Stage.ROUTING, _IP, Feature.EGRESS, Feature.TRAFFIC_SHAPING)
L3_DEC_TTL = _table("L3DecTTL", Stage.ROUTING, _IP, _PODS)
SNAT_MARK = _table("SNATMark", Stage.POST_ROUTING, _IP, _SERVICE)
SNAT = _table("SNAT", Stage.POST_ROUTING, _IP, _SERVICE)
L2_FORWARDING_CALC = _table("L2ForwardingCalc", Stage.SWITCHING, _IP, _ROOT)
TRAFFIC_CONTROL = _table("TrafficControl", Stage.SWITCHING, _IP, Feature.TRAFFIC_CONTROL)
INGRESS_SECURITY_CLASSIFIER = _table("IngressSecurityClassifier", Stage.INGRESS_SECURITY, _IP, _POLICY)
ANTREA_POLICY_INGRESS_RULE = _table("AntreaPolicyIngressRule", Stage.INGRESS_SECURITY, _IP, _NATIVE)
INGRESS_RULE = _table("IngressRule", Stage.INGRESS_SECURITY, _IP, _POLICY)
INGRESS_DEFAULT_RULE = _table("IngressDefaultRule", Stage.INGRESS_SECURITY, _IP, _POLICY)
INGRESS_METRIC = _table("IngressMetric", Stage.INGRESS_SECURITY, _IP, _POLICY)
CONNTRACK_COMMIT = _table("ConntrackCommit", Stage.CONNTRACK, _IP, _ROOT)
OUTPUT = _table("Output", Stage.OUTPUT, _IP, _ROOT)
_MULTICAST = PipelineKind.MULTICAST, Feature.MULTICAST
MULTICAST_EGRESS_POD_METRIC = _table(
    "MulticastEgressPodMetric", Stage.EGRESS_SECURITY, *_MULTICAST, drops=True
)
MULTICAST_ROUTING = _table("MulticastRouting", Stage.ROUTING, *_MULTICAST, own_miss=True)
MULTICAST_INGRESS_POD_METRIC = _table(
    "MulticastIngressPodMetric", Stage.INGRESS_SECURITY, *_MULTICAST, drops=True
)
MULTICAST_OUTPUT = _table("MulticastOutput", Stage.OUTPUT, *_MULTICAST)
SCTP_LEARNED = _table(
    "SCTPLearned", Stage.CONNTRACK_STATE, PipelineKind.LEARNED, Feature.STATELESS_SCTP, learned=True
)

DECLARED: tuple[Table, ...] = (
    ROOT_CLASSIFIER,
    ARP_SPOOF_GUARD,
    ARP_RESPONDER,
    CLASSIFIER,
    SPOOF_GUARD,
    IPV6,
    UN_SNAT,
    CONNTRACK_ZONE,
    CONNTRACK_STATE,
    PRE_ROUTING_CLASSIFIER,
    NODE_PORT_MARK,
    SESSION_AFFINITY,
    SERVICE_LB,
    DSR_SERVICE_MARK,
    ENDPOINT_DNAT,
    DNAT,
    ANTREA_POLICY_EGRESS_RULE,
    EGRESS_RULE,
    EGRESS_DEFAULT_RULE,
    EGRESS_METRIC,
    L3_FORWARDING,
    EGRESS_MARK,
    EGRESS_QOS,
    L3_DEC_TTL,
    SNAT_MARK,
    SNAT,
    L2_FORWARDING_CALC,
    TRAFFIC_CONTROL,
    INGRESS_SECURITY_CLASSIFIER,
    ANTREA_POLICY_INGRESS_RULE,
    INGRESS_RULE,
    INGRESS_DEFAULT_RULE,
    INGRESS_METRIC,
    CONNTRACK_COMMIT,
    OUTPUT,
    MULTICAST_EGRESS_POD_METRIC,
    MULTICAST_ROUTING,
    MULTICAST_INGRESS_POD_METRIC,
    MULTICAST_OUTPUT,
    SCTP_LEARNED,
)

# Tables for staged rules (see staged_flows), empty on most Nodes. They have fixed numbers outside the layout,
# so they change neither upstream's numbering nor the cookie round.
STAGED: tuple[Table, ...] = tuple(
    _table(f"Staged{table.name}", table.stage, _IP)
    for table in (
        *(ANTREA_POLICY_EGRESS_RULE, EGRESS_RULE, EGRESS_DEFAULT_RULE),
        *(ANTREA_POLICY_INGRESS_RULE, INGRESS_RULE, INGRESS_DEFAULT_RULE),
    )
)
STAGED_METRIC = _table("StagedMetric", Stage.OUTPUT, _IP)
_FIXED = {table: number for number, table in enumerate((*STAGED, STAGED_METRIC), start=240)}
# The flow exporter's counter tables on the userspace datapath also have fixed numbers.
COUNTERS = _table("ConnectionCounters", Stage.OUTPUT, PipelineKind.LEARNED, learned=True)
COUNTER_LEARNING = _table("CounterLearning", Stage.OUTPUT, _IP)
_FIXED |= {COUNTERS: 238, COUNTER_LEARNING: 239}
# So do the tables for traffic between clusters (see agent/features/multicluster/README.md).
TUNNEL_SENDER = _table("TunnelSender", Stage.VALIDATION, _IP)
FROM_NODE = _table("FromNode", Stage.VALIDATION, _IP)
POD_LOCATION = _table("PodLocation", Stage.ROUTING, _IP)
FROM_PEER = _table("FromPeer", Stage.ROUTING, _IP)
GATEWAY_CHOICE = _table("GatewayChoice", Stage.ROUTING, _IP)
_FIXED |= {TUNNEL_SENDER: 230, FROM_NODE: 231, POD_LOCATION: 232, FROM_PEER: 233, GATEWAY_CHOICE: 234}
LABEL_IDENTITY = _table("LabelIdentity", Stage.ROUTING, _IP)  # sets tun_id in packets to other clusters
PEER_IDENTITY = _table("PeerIdentity", Stage.VALIDATION, _IP)  # makes it nonzero in packets from them
_FIXED |= {LABEL_IDENTITY: 235, PEER_IDENTITY: 236}
DROPPED = _table("Dropped", Stage.OUTPUT, _IP)  # counts dropped packets by reason (see Builder.drop)
_FIXED |= {DROPPED: 250}
# With EGRESS_DROPS, EgressMark is outside the layout too, so that the other tables keep upstream's numbers.
_EGRESS_MARK_OUTSIDE_LAYOUT = 229


class Layout:
    """The tables that exist on a node, and their numbers. The same features give the same layout."""

    def __init__(self, features: Iterable[Feature]) -> None:
        active = frozenset(features) | {Feature.ROOT}
        self.features = active
        order = sorted(DECLARED, key=lambda table: table.pipeline)  # stable: keeps the order of declaration
        self.tables: tuple[Table, ...] = tuple(table for table in order if table.needs <= active)
        self._numbers: dict[Table, int] = {table: number for number, table in enumerate(self.tables)}
        self._numbers |= _FIXED
        if Feature.EGRESS_DROPS in active:
            self._numbers[EGRESS_MARK] = _EGRESS_MARK_OUTSIDE_LAYOUT

    @classmethod
    def for_node(cls, node: NodeConfig) -> Layout:
        """Return the layout for the Node's enabled features."""
        features = {Feature.POD_CONNECTIVITY, Feature.NETWORK_POLICY}
        features.add(Feature.SERVICE if node.proxy else Feature.SERVICE_OFF)
        if node.proxy_all:
            features.add(Feature.PROXY_ALL)
        if node.dsr:
            features.add(Feature.DSR)
        if node.antrea_policy:
            features.add(Feature.ANTREA_POLICY)
        if node.ipv4:
            features.add(Feature.IPV4)
        if node.ipv6:
            features.add(Feature.IPV6)
        if node.multicast:
            features.add(Feature.MULTICAST)
        if node.egress or node.egress_problem:  # a strict Egress drops there too
            features.add(Feature.EGRESS)
        elif node.egress_unsupported:
            features.add(Feature.EGRESS_DROPS)
        if node.traffic_shaping:
            features.add(Feature.TRAFFIC_SHAPING)
        if node.traffic_control:
            features.add(Feature.TRAFFIC_CONTROL)
        if node.userspace_datapath:
            features.add(Feature.STATELESS_SCTP)
        if node.proxy and (node.userspace_port_translation or not node.userspace_datapath):
            features.add(Feature.PORT_TRANSLATION)
        if node.external:
            features.remove(Feature.POD_CONNECTIVITY)
        return cls(features)

    def number(self, table: Table) -> int:
        """The table's number. Raises KeyError for a table that does not exist here."""
        return self._numbers[table]

    def __contains__(self, table: Table) -> bool:
        return table in self._numbers

    @property
    def names(self) -> Mapping[int, str]:
        return {number: table.name for number, table in enumerate(self.tables)}

    @property
    def learned(self) -> frozenset[int]:
        """The numbers of the tables that hold learned flows. The agent owns at most their
        table-miss flows.
        """
        return frozenset(number for table, number in self._numbers.items() if table.learned)

    def first(self, stage: Stage, pipeline: PipelineKind = PipelineKind.IP) -> Table:
        """The first table of a stage: where "go to stage" goes."""
        return next(table for table in self.tables if table.stage == stage and table.pipeline == pipeline)

    def first_of(self, pipeline: PipelineKind) -> Table | None:
        """The table in which packets enter a pipeline, or None if the pipeline has no tables."""
        return next((table for table in self.tables if table.pipeline == pipeline), None)

    def next(self, table: Table) -> Table | None:
        """The table after this one in its pipeline, or None after the last."""
        number = self._numbers[table] + 1
        if number == len(self.tables) or self.tables[number].pipeline != table.pipeline:
            return None
        return self.tables[number]

    def by_name(self, name: str) -> Table | None:
        return next((table for table in self.tables if table.name == name), None)

    @property
    def fingerprint(self) -> str:
        """A hash that changes when tables are added, removed or renumbered (see cookies.load_round)."""
        text = ",".join(f"{table.pipeline}:{table.stage}:{table.name}" for table in self.tables)
        return hashlib.sha256(text.encode()).hexdigest()[:16]
