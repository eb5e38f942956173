"""The reasons for which a Node drops a packet, as metrics, explanations, Traceflows and flows name them."""

from __future__ import annotations

import enum


class DropReason(enum.StrEnum):
    """``code`` identifies the reason in Open vSwitch's flows, which outlive an agent: never reuse one."""

    code: int
    description: str

    def __new__(cls, word: str, code: int = 0, description: str = "") -> DropReason:
        member = str.__new__(cls, word)
        member._value_, member.code, member.description = word, code, description
        return member

    POLICY_DROP = "PolicyDrop", 1, "A policy rule with the action Drop matches the packet."
    POLICY_REJECT = "PolicyReject", 2, "A policy rule rejects the packet, and the sender gets an error."
    POLICY_ISOLATION = (
        "PolicyIsolation",
        3,
        "A NetworkPolicy isolates the Pod, and no rule allows the packet.",
    )
    POLICIES_UNKNOWN = "PoliciesUnknown", 4, "The agent has not yet received the Pod's policies or holds."
    HOLD = "Hold", 5, "A Pod is new, and another Node has not confirmed its address."
    POD_DELETED = "PodDeleted", 6, "The Pod has been deleted, and may not open or accept connections."
    CONNECTION_ENDED = (
        "ConnectionEnded",
        7,
        "The Node has ended this open connection, as after a policy change.",
    )
    NO_ENDPOINT = "NoEndpoint", 8, "The Service has no ready endpoint that its traffic policy allows."
    SOURCE_RANGE = "SourceRange", 9, "The source is not in the Service's loadBalancerSourceRanges."
    STRICT_EGRESS = "StrictEgress", 10, "The Pod's Egress has no working address, and sets strictEnforcement."
    EGRESS_NOT_READY = "EgressNotReady", 11, "The Egress IP is moving, or this Node is not yet set up for it."
    SPOOFED_SOURCE = (
        "SpoofedSource",
        12,
        "The sender may not use the packet's IP address, MAC address or VLAN.",
    )
    UNKNOWN_SENDER = "UnknownSender", 13, "The packet comes from a port or tunnel peer that may not send it."
    TUNNEL_GUARD = "TunnelGuard", 14, "A Pod's packet looks like one of the tunnels between Nodes."
    UNENCRYPTED = (
        "Unencrypted",
        15,
        "The packet would travel, or has travelled, without the required encryption.",
    )
    INVALID_STATE = "InvalidState", 16, "The packet fits no tracked connection, or only one that was denied."
    FRAGMENT = "Fragment", 17, "The userspace datapath cannot check this fragment against policies."
    TTL_EXPIRED = "TTLExpired", 18, "The packet's TTL or hop limit has run out."
    UNSUPPORTED_PROTOCOL = "UnsupportedProtocol", 19, "The Node does not forward this protocol or IP family."
    NO_DESTINATION = "NoDestination", 20, "No Pod or port on this Node has the destination address."
    UNKNOWN_NODE = "UnknownNode", 21, "The destination is on a Node that has left, or is not known yet."
    UNREACHABLE_CLUSTER = "UnreachableCluster", 22, "No tunnel leads to the destination's member cluster."
    TRAFFIC_CONTROL = "TrafficControl", 23, "A TrafficControl redirects the packet to a port that is missing."
    # No flow drops these packets, so they have no code.
    EGRESS_BANDWIDTH = "EgressBandwidth", 0, "The packet exceeds the bandwidth limit of its Egress."
    POD_BANDWIDTH = (
        "PodBandwidth",
        0,
        "The packet exceeds a bandwidth annotation of its sender or receiver, on the userspace datapath.",
    )
    PACKET_IN_LIMIT = (
        "PacketInLimit",
        0,
        "A DNS response, fragment or IGMP message must pass through the agent, and exceeds its rate limit.",
    )
    FQDN_NOT_READY = (
        "FQDNNotReady",
        0,
        "The agent cannot realize the Pod's fqdn rules for a DNS response in time, or cannot release it.",
    )
    LAYER7_REJECT = "Layer7Reject", 0, "Suricata resets the connection, as no layer 7 rule allows its data."
    LAYER7_DROP = (
        "Layer7Drop",
        0,
        "Suricata cannot inspect the packet, is overloaded, or has already rejected the connection.",
    )
    PORT_MISSING = "PortMissing", 0, "The packet's output port is missing. Only Traceflow reports this."
    PORT_DOWN = "PortDown", 0, "The packet's output port is down. Only Traceflow reports this."


COUNTED = tuple(each for each in DropReason if each not in (DropReason.PORT_MISSING, DropReason.PORT_DOWN))
BY_CODE = {reason.code: reason for reason in DropReason if reason.code}
BY_WORD = {reason.value: reason for reason in DropReason}
