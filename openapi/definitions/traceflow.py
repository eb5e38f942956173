"""Traceflow: trace a packet's path through the network."""

from __future__ import annotations

from openapi.definitions.resource import AGE, Column, Definition, Version, root
from openapi.definitions.schema import Schema, boolean, integer, items, record, required, string
from openapi.definitions.shapes import ip, transport_ports

OBSERVED = {
    "component": "Component that handled the packet: SpoofGuard, LB, NetworkPolicy, Forwarding or Egress.",
    "componentInfo": "Part of the component, such as an OpenFlow table.",
    "action": "Action taken: Delivered, Received, Forwarded, Dropped, Rejected, ForwardedOutOfNetwork, "
    "MarkedForSNAT, ForwardedToEgressNode.",
    "pod": "Pod that the packet was load-balanced or delivered to.",
    "dstMAC": "Unused.",
    "networkPolicy": "Policy that decided.",
    "networkPolicyRule": "Rule of the policy that decided.",
    "translatedSrcIP": "Source address after translation.",
    "translatedDstIP": "Destination address after translation.",
    "tunnelDstIP": "Remote address of the tunnel.",
    "egressIP": "Egress IP that becomes the packet's source.",
    "egress": "Egress that applies.",
    "egressNode": "Node that has the address of the Egress.",
    "srcPodIP": "Address of the Pod that sent the packet.",
}


def _ip_header() -> Schema:
    return record(
        "IPv4 header.",
        {
            "protocol": integer("IP protocol number. `transportHeader` takes precedence.", 0, 255),
            "ttl": integer("Time to live. Default for an injected packet: 64.", 0, 255),
            "flags": integer("IP flags; 2 is Don't Fragment.", 0, 7),
        },
    )


def _ipv6_header() -> Schema:
    return record(
        "IPv6 header.",
        {
            "nextHeader": integer("IP protocol number. `transportHeader` takes precedence.", 0, 65535),
            "hopLimit": integer("Hop limit. Default for an injected packet: 64.", 0, 65535),
        },
    )


def _transport_header() -> Schema:
    icmp = {
        "id": integer("Identifier of an echo request.", 0, 65535),
        "sequence": integer("Sequence number of an echo request.", 0, 65535),
    }
    tcp = transport_ports("TCP") | {
        "flags": integer("TCP flags. Default for an injected packet: 2 (SYN).", 0, 255)
    }
    return record(
        "Transport header. If several are set, `tcp` takes precedence, then `udp`.",
        {
            "icmp": record("ICMP or ICMPv6 echo request.", icmp),
            "udp": record("UDP header.", transport_ports("UDP")),
            "tcp": record("TCP header.", tcp),
        },
    )


def _headers() -> dict[str, Schema]:
    return {
        "ipHeader": _ip_header(),
        "ipv6Header": _ipv6_header(),
        "transportHeader": _transport_header(),
    }


def _end(description: str, *, service: bool) -> Schema:
    names = {"pod": string("Name of the Pod."), "namespace": string("Namespace of the Pod.")}
    if service:
        names["namespace"] = string("Namespace of the Pod or Service.")
        names["service"] = string("Name of the Service.")
    return record(description, {**names, "ip": ip("IP address, instead of a name.")})


def _spec() -> Schema:
    return record(
        "The desired state.",
        {
            "source": _end(
                "Source of the packet. An injected packet needs `namespace` and `pod`, and the Pod cannot "
                "use `hostNetwork`. `ip` is only for live traffic.",
                service=False,
            ),
            "destination": _end(
                "Destination of the packet: `ip`, or `namespace` with `pod` or `service`. Required for an "
                "injected packet.",
                service=True,
            ),
            "packet": record(
                "Headers of the injected packet, or a filter for live traffic. Set `ipv6Header: {}` for "
                "IPv6. By default, an injected packet is an ICMP echo request, or goes to a Service's first "
                "port.",
                _headers(),
            ),
            "liveTraffic": boolean(
                "Traces the next matching connection instead of injecting a packet. The source or the "
                "destination must be a Pod. Default: `false`."
            ),
            "droppedOnly": boolean("With `liveTraffic`, traces only a dropped packet. Default: `false`."),
            "timeout": integer("Seconds until the trace fails. Default: 20.", 1, 300),
        },
    )


def _status() -> Schema:
    observation = {name: string(text) for name, text in OBSERVED.items()}
    observation["ttl"] = integer("Unused.", 0, 255)
    additional = ("pod", "networkPolicy", "networkPolicyRule", "egress", "egressNode")
    observation["details"] = record(
        "Values for fields that upstream Antrea leaves empty in this step.",
        {name: string(OBSERVED[name]) for name in additional},
    )
    result = {
        "node": string("Name of the Node."),
        "role": string("`Sender` or `Receiver`."),
        "timestamp": integer("Time of the observations, in Unix seconds."),
        "observations": items("The packet's steps on the Node, in order.", record("One step.", observation)),
    }
    captured = {
        "srcIP": string("Source address."),
        "dstIP": string("Destination address."),
        "length": integer("Length of the packet in bytes.", 0, 65535),
        **_headers(),
    }
    return record(
        "The trace's progress and results.",
        {
            "phase": string(
                "`Running`, `Succeeded` or `Failed`; empty before the start. `Succeeded` means that the "
                "trace is complete, not that the packet arrived."
            ),
            "reason": string("The packet's outcome, or why the trace is waiting or has failed."),
            "startTime": string("When the trace started."),
            "dataplaneTag": integer("DSCP value that marks the traced packet."),
            "results": items("What each Node observed.", record("The observations of one Node.", result)),
            "capturedPacket": record("Headers of the traced packet, with `liveTraffic`.", captured),
        },
    )


TRACEFLOW = Definition(
    "Traceflow",
    "traceflows",
    ["tf"],
    [
        Version(
            "v1beta1",
            root("A request to trace a packet through the network.", required(_spec()), _status()),
            [
                Column("Phase", ".status.phase"),
                Column("Source-Pod", ".spec.source.pod", priority=10),
                Column("Destination-Pod", ".spec.destination.pod", priority=10),
                Column("Destination-IP", ".spec.destination.ip", priority=10),
                Column("Live-Traffic", ".spec.liveTraffic", "boolean", priority=10),
                Column("Dropped-Only", ".spec.droppedOnly", "boolean", priority=10),
                Column("Timeout", ".spec.timeout", "integer", priority=10),
                AGE,
            ],
            status=True,
        )
    ],
)
