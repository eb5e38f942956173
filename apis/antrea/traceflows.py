"""Traceflow of crd.antrea.io/v1beta1: the path of one packet, as each node observed it.

In a header field, None means unspecified and differs from 0, such as a TCP packet with no flags set.
"""

from __future__ import annotations

import enum
from typing import Final

import msgspec

from apis.antrea.drops import BY_WORD, DropReason
from apis.kubernetes.meta import TimestampedMeta

DEFAULT_TIMEOUT: Final = 20  # seconds
# Marks the Traceflow that stores a LocalTraceflow, and holds its Namespace.
NAMESPACE_LABEL: Final = "reachability.antrea.io/namespace"

# What the packet carries from node to node, as DSCP: the codepoints for experimental and local use (RFC 2474)
# without the lowest and the highest one. So many Traceflows can run at once.
TAGS: Final = range(7, 60, 4)


def local_prefix(namespace: str) -> str:
    """Return the name prefix of the Traceflows that store a Namespace's LocalTraceflows.

    It is unambiguous because Namespace names contain no dots.
    """
    return f"local.{namespace}."


class Phase(enum.StrEnum):
    PENDING = ""
    RUNNING = "Running"
    SUCCEEDED = "Succeeded"
    FAILED = "Failed"


class Component(enum.StrEnum):
    """The component that handled the packet."""

    SPOOF_GUARD = "SpoofGuard"
    LB = "LB"
    NETWORK_POLICY = "NetworkPolicy"
    FORWARDING = "Forwarding"
    EGRESS = "Egress"


class Action(enum.StrEnum):
    """What a component did with the packet."""

    DELIVERED = "Delivered"
    RECEIVED = "Received"
    FORWARDED = "Forwarded"
    DROPPED = "Dropped"
    REJECTED = "Rejected"
    OUT_OF_NETWORK = "ForwardedOutOfNetwork"
    MARKED_FOR_SNAT = "MarkedForSNAT"
    TO_EGRESS_NODE = "ForwardedToEgressNode"


TO_OTHER_CLUSTER: Final = "Multicluster"  # the componentInfo of a packet that leaves through a gateway
# If the component Forwarding drops a packet, the componentInfo is the reason.
TUNNEL_GUARD: Final = DropReason.TUNNEL_GUARD.value
HOLD: Final = DropReason.HOLD.value
PORT_MISSING, PORT_DOWN = DropReason.PORT_MISSING.value, DropReason.PORT_DOWN.value
PORT_FAULTS: Final = {PORT_MISSING: "missing", PORT_DOWN: "down"}
DENIED: Final = frozenset({Action.DROPPED, Action.REJECTED})
ENDS: Final = DENIED | {Action.DELIVERED, Action.OUT_OF_NETWORK}


def drop_reason(component: str, info: str, action: str) -> DropReason | None:
    """Return why the packet ended at an observation with these fields, or None if it was not denied."""
    if action not in DENIED:
        return None
    if component == Component.LB:
        return DropReason.NO_ENDPOINT
    if component == Component.EGRESS:
        return DropReason.STRICT_EGRESS
    if component != Component.NETWORK_POLICY:
        return BY_WORD.get(info)
    if action == Action.REJECTED:
        return DropReason.POLICY_REJECT
    return DropReason.POLICY_ISOLATION if info.endswith("DefaultRule") else DropReason.POLICY_DROP


class _Shape(msgspec.Struct, rename="camel", omit_defaults=True):
    pass


class End(_Shape):
    """The packet's source or destination: a Pod, an IP address or (as destination) a Service."""

    namespace: str = ""
    pod: str = ""
    service: str = ""
    ip: str = ""

    def __str__(self) -> str:
        return self.ip or "/".join(filter(None, (self.namespace, self.pod or self.service)))


class IPHeader(_Shape):
    protocol: int = 0
    ttl: int = 0
    flags: int = 0


class IPv6Header(_Shape):
    next_header: int | None = None
    hop_limit: int = 0


class ICMPHeader(_Shape):
    id: int = 0
    sequence: int = 0


class UDPHeader(_Shape):
    src_port: int = 0
    dst_port: int = 0


class TCPHeader(_Shape):
    src_port: int = 0
    dst_port: int = 0
    flags: int | None = None


class TransportHeader(_Shape):
    icmp: ICMPHeader | None = None
    udp: UDPHeader | None = None
    tcp: TCPHeader | None = None


class Headers(_Shape):
    ip_header: IPHeader | None = None
    ipv6_header: IPv6Header | None = msgspec.field(default=None, name="ipv6Header")
    transport_header: TransportHeader = msgspec.field(default_factory=TransportHeader)


class CapturedPacket(Headers):
    src_ip: str = msgspec.field(default="", name="srcIP")
    dst_ip: str = msgspec.field(default="", name="dstIP")
    length: int = 0


class TraceflowSpec(_Shape):
    source: End = msgspec.field(default_factory=End)
    destination: End = msgspec.field(default_factory=End)
    packet: Headers = msgspec.field(default_factory=Headers)
    live_traffic: bool = False
    dropped_only: bool = False
    timeout: int = 0

    @property
    def seconds(self) -> int:
        return self.timeout or DEFAULT_TIMEOUT

    @property
    def traced_pod(self) -> End:
        """The Pod at which the packet is injected or captured."""
        return self.source if self.source.pod else self.destination


class Observation(_Shape):
    """One step of the packet on a node."""

    component: str = ""
    component_info: str = ""
    action: str = ""
    pod: str = ""
    dst_mac: str = msgspec.field(default="", name="dstMAC")
    network_policy: str = ""
    network_policy_rule: str = ""
    egress: str = ""
    ttl: int = 0
    translated_src_ip: str = msgspec.field(default="", name="translatedSrcIP")
    translated_dst_ip: str = msgspec.field(default="", name="translatedDstIP")
    tunnel_dst_ip: str = msgspec.field(default="", name="tunnelDstIP")
    egress_ip: str = msgspec.field(default="", name="egressIP")
    egress_node: str = ""
    src_pod_ip: str = msgspec.field(default="", name="srcPodIP")
    # Values for the fields above that upstream leaves empty, by JSON key.
    details: dict[str, str] = {}


class NodeResult(_Shape):
    """One node's observations of the traced packet. ``timestamp`` is in Unix seconds."""

    node: str = ""
    role: str = ""
    timestamp: int = 0
    observations: tuple[Observation, ...] | None = None

    @property
    def steps(self) -> tuple[Observation, ...]:
        return self.observations or ()

    @property
    def sent_here(self) -> bool:
        """Whether this node is the packet's sender."""
        return any(step.component == Component.SPOOF_GUARD for step in self.steps)

    @property
    def ends_here(self) -> bool:
        """Whether this node observed the packet's final outcome."""
        return any(step.action in ENDS for step in self.steps)


class TraceflowStatus(_Shape):
    phase: str = ""
    reason: str = ""
    start_time: str = ""
    dataplane_tag: int = 0
    results: tuple[NodeResult, ...] | None = None
    captured_packet: CapturedPacket | None = None


class Traceflow(_Shape):
    metadata: TimestampedMeta = msgspec.field(default_factory=TimestampedMeta)
    spec: TraceflowSpec = msgspec.field(default_factory=TraceflowSpec)
    status: TraceflowStatus = msgspec.field(default_factory=TraceflowStatus)

    @property
    def owner(self) -> str:
        """The Namespace of the LocalTraceflow that this object stores; empty for other Traceflows."""
        namespace = (self.metadata.labels or {}).get(NAMESPACE_LABEL, "")
        return namespace if self.metadata.name.startswith(local_prefix(namespace)) else ""

    @property
    def phase(self) -> str:
        return self.status.phase

    @property
    def results(self) -> tuple[NodeResult, ...]:
        return self.status.results or ()
