"""PacketCapture: capture a Pod's packets to a file."""

from __future__ import annotations

from apis.antrea.packetcaptures import FILE_SERVER_SECRET, ICMP_TYPES
from openapi.definitions.resource import AGE, Column, Definition, Version, root
from openapi.definitions.schema import (
    Schema,
    cel,
    choice,
    int32,
    int_or_string,
    integer,
    items,
    one_of,
    record,
    required,
    string,
)
from openapi.definitions.shapes import conditions, ip, transport_ports

FILE_SERVER_URL = r"sftp:\/\/([\w-_./]+|\[[\w-_.:/]+\]):\d+"

A_POD = (
    "has(self.source.pod) || has(self.destination.pod)",
    "At least one of source.pod or destination.pod must be specified.",
)
POD_AT_SOURCE = (
    "!(has(self.capturePoint) && self.capturePoint == 'Source') || has(self.source.pod)",
    "source.pod must be set when capturePoint is 'Source'",
)
POD_AT_DESTINATION = (
    "!(has(self.capturePoint) && self.capturePoint == 'Destination') || has(self.destination.pod)",
    "destination.pod must be set when capturePoint is 'Destination'",
)
POD_OR_IP = ("!(has(self.pod) && has(self.ip))", "At most one of 'pod' or 'ip' may be set")
ONE_TRANSPORT = (
    "(has(self.icmp) ? 1 : 0) + (has(self.icmpv6) ? 1 : 0) + (has(self.udp) ? 1 : 0)"
    " + (has(self.tcp) ? 1: 0) <= 1",
    "At most one of 'ICMP', 'ICMPv6', 'UDP', or 'TCP' may be set",
)


def _end(what: str) -> Schema:
    pod = {
        "namespace": string("Namespace of the Pod.", default="default"),
        "name": required(string("Name of the Pod.")),
    }
    return record(
        f"{what} of the packets: a Pod or an address. Default: any.",
        {"pod": record("A Pod.", pod), "ip": ip("An address of the family `packet.ipFamily`.")},
        **cel(POD_OR_IP),
    )


def _messages(protocol: str) -> Schema:
    names = ", ".join(f"`{name}`" for name in ICMP_TYPES[protocol.lower()])
    message = {
        "type": required(int_or_string(f"{protocol} type: a number from 0 to 255, or one of {names}.")),
        "code": integer(f"{protocol} code; all if absent.", 0, 255),
    }
    return record(
        f"{protocol} messages.",
        {
            "messages": items(
                "Up to 32 messages, any of which can match. Default: all.", record("A message type.", message)
            )
        },
    )


def _transport_header() -> Schema:
    flag = {
        "value": required(
            integer(
                "Value that the masked flags must have: a sum of FIN 1, SYN 2, RST 4, PSH 8, ACK 16 and URG "
                "32.",
                0,
                255,
            )
        ),
        "mask": integer("Flags to compare, including all of `value`. Default: `value`.", 0, 255),
    }
    tcp = transport_ports("TCP") | {
        "flags": items(
            "Up to 32 flag combinations, any of which can match. Default: all.",
            record("A combination of flags.", flag),
        )
    }
    return record(
        "Filter on the transport header. It must agree with `protocol` and `ipFamily`.",
        {
            "udp": record("Matches UDP packets.", transport_ports("UDP")),
            "tcp": record("Matches TCP packets.", tcp),
            "icmp": _messages("ICMP"),
            "icmpv6": _messages("ICMPv6"),
        },
        **cel(ONE_TRANSPORT),
    )


def _spec() -> Schema:
    first = record(
        "The first packets that match.",
        {"number": required(int32("Number of packets to capture; at least 1."))},
    )
    file_server = {
        "url": string("Upload directory, as `sftp://HOST:PORT/DIRECTORY`.", pattern=FILE_SERVER_URL),
        "hostPublicKey": string(
            "The server's SSH host key: the second word of its public key file. Without it, any server is "
            "trusted.",
            format="byte",
        ),
    }
    packet = {
        "ipFamily": choice("IP family.", "IPv4", "IPv6", default="IPv4"),
        "protocol": int_or_string(
            "`TCP`, `UDP`, `ICMP`, `ICMPv6`, or a protocol number from 0 to 255. Default: that of "
            "`transportHeader`, or any."
        ),
        "transportHeader": _transport_header(),
    }
    directions = ("SourceToDestination", "DestinationToSource", "Both")
    return record(
        "The desired state.",
        {
            "source": _end("Sender"),
            "destination": _end("Receiver"),
            "packet": record("Packet filter. Default: all IPv4 packets.", packet),
            "direction": choice("Direction of the packets.", *directions, default=directions[0]),
            "capturePoint": choice(
                "The Pod at which to capture. Default: the source if it is a Pod, otherwise the destination.",
                "Source",
                "Destination",
            ),
            "timeout": integer("Seconds until the capture ends.", 1, 300, default=60),
            "captureConfig": required(
                record("When the capture ends.", {"firstN": first}, **one_of("firstN"))
            ),
            "fileServer": record(
                f"SFTP server to upload a copy of the file to. The Secret `{FILE_SERVER_SECRET}` in Antrea's "
                "Namespace must have `username` and `password`, and you need permission to get it.",
                file_server,
            ),
        },
        **cel(A_POD, POD_AT_SOURCE, POD_AT_DESTINATION),
    )


def _status() -> Schema:
    kinds = ("PacketCaptureStarted", "PacketCaptureComplete", "PacketCaptureFileUploaded")
    return record(
        "Progress of the capture.",
        {
            "numberCaptured": integer("Packets captured so far."),
            "numberDropped": integer("Matching packets that the capture missed because it was too slow."),
            "nodeName": string("The Node that captures."),
            "filePath": string("Location of the pcapng file."),
            "conditions": conditions(*kinds),
        },
    )


def _condition(name: str, kind: str, priority: int = 0) -> Column:
    return Column(name, f'.status.conditions[?(@.type=="{kind}")].status', priority=priority)


PACKET_CAPTURE = Definition(
    "PacketCapture",
    "packetcaptures",
    ["pcap"],
    [
        Version(
            "v1alpha1",
            root(
                "A request to capture a Pod's packets to a file. Requires the feature gate PacketCapture.",
                required(_spec()),
                _status(),
            ),
            [
                Column("Source-Pod", ".spec.source.pod", priority=10),
                Column("Destination-Pod", ".spec.destination.pod", priority=10),
                Column("Source-IP", ".spec.source.ip", priority=10),
                Column("Destination-IP", ".spec.destination.ip", priority=10),
                Column("Timeout", ".spec.timeout", "integer", priority=10),
                AGE,
                Column("Captured-Packets", ".status.numberCaptured", "integer"),
                _condition("Started", "PacketCaptureStarted"),
                _condition("Complete", "PacketCaptureComplete"),
                _condition("Uploaded", "PacketCaptureFileUploaded", 10),
            ],
            status=True,
        )
    ],
)
