"""PacketCapture of crd.antrea.io/v1alpha1, and the checks that its schema cannot express."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_address
from typing import Final

import msgspec
from msgspec import field

from apis.antrea.traceflows import NAMESPACE_LABEL, local_prefix
from apis.kubernetes.meta import Condition, TimestampedMeta

STARTED: Final = "PacketCaptureStarted"
COMPLETE: Final = "PacketCaptureComplete"
UPLOADED: Final = "PacketCaptureFileUploaded"

FILE_SERVER_SECRET: Final = "antrea-packetcapture-fileserver-auth"  # in Antrea's Namespace
AGENT_PATH: Final = "/packetcapturefile"  # of the agent's API; takes uid, offset and limitBytes
MAX_ALTERNATIVES: Final = 32  # TCP flag or ICMP message entries; the kernel limits a filter's size

PROTOCOLS: Final = {"icmp": 1, "tcp": 6, "udp": 17, "icmpv6": 58}
ICMP_TYPES: Final = {
    "icmp": {"icmp-echoreply": 0, "icmp-unreach": 3, "icmp-echo": 8, "icmp-timxceed": 11},
    "icmpv6": {
        "icmpv6-unreach": 1,
        "icmpv6-pkt-too-big": 2,
        "icmpv6-timxceed": 3,
        "icmpv6-paramprob": 4,
        "icmpv6-echo": 128,
        "icmpv6-echoreply": 129,
    },
}


def agent_audience(node: str) -> str:
    """Return the audience of tokens that only this Node's agent accepts."""
    return f"antrea.io/agent/{node}"


class _Shape(msgspec.Struct, rename="camel", omit_defaults=True):
    pass


class PodReference(_Shape):
    name: str
    namespace: str = ""

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


class Peer(_Shape):
    """A Pod, an address, or (if empty) any address."""

    pod: PodReference | None = None
    ip: str = ""


class Ports(_Shape):
    src_port: int | None = None
    dst_port: int | None = None


class TCPFlags(_Shape):
    value: int
    mask: int | None = None  # defaults to the value


class TCPHeader(Ports):
    flags: list[TCPFlags] = []


class ICMPMessage(_Shape):
    type: int | str
    code: int | None = None


class ICMPHeader(_Shape):
    messages: list[ICMPMessage] = []


class TransportHeader(_Shape):
    tcp: TCPHeader | None = None
    udp: Ports | None = None
    icmp: ICMPHeader | None = None
    icmpv6: ICMPHeader | None = None


class Packet(_Shape):
    ip_family: str = "IPv4"
    protocol: int | str | None = None
    transport_header: TransportHeader = field(default_factory=TransportHeader)

    @property
    def version(self) -> int:
        return 6 if self.ip_family == "IPv6" else 4

    def protocol_number(self) -> int | None:
        """Return the protocol that is named, or implied by the transport header. Raises ValueError."""
        numbers = {number for name, number in PROTOCOLS.items() if getattr(self.transport_header, name)}
        if self.protocol is not None:
            numbers.add(_number("protocol", self.protocol, PROTOCOLS))
        if len(numbers) > 1:
            raise ValueError("the protocol and the transport header disagree: name one protocol")
        return next(iter(numbers), None)

    def icmp_messages(self) -> list[tuple[int, int | None]]:
        """Return the type and code of each ICMP or ICMPv6 message. Raises ValueError."""
        header = self.transport_header
        return [
            (_number(f"{name} type", message.type, ICMP_TYPES[name.lower()]), message.code)
            for name, icmp in (("ICMP", header.icmp), ("ICMPv6", header.icmpv6))
            for message in (icmp.messages if icmp else ())
        ]


class FirstN(_Shape):
    number: int = 0


class CaptureConfig(_Shape):
    first_n: FirstN = field(default_factory=FirstN)


class FileServer(_Shape):
    url: str = ""
    host_public_key: bytes = b""


class PacketCaptureSpec(_Shape):
    source: Peer = field(default_factory=Peer)
    destination: Peer = field(default_factory=Peer)
    packet: Packet = field(default_factory=Packet)
    direction: str = "SourceToDestination"
    capture_point: str = ""
    timeout: int = 60
    capture_config: CaptureConfig = field(default_factory=CaptureConfig)
    file_server: FileServer | None = None

    @property
    def pod(self) -> PodReference | None:
        """The Pod on whose interface packets are captured."""
        if not self.capture_point:
            return self.source.pod or self.destination.pod
        return self.source.pod if self.capture_point == "Source" else self.destination.pod

    def validate(self) -> None:
        """Raise ValueError if the spec is past a limit or cannot match any packet."""
        packet, tcp = self.packet, self.packet.transport_header.tcp
        if self.capture_config.first_n.number < 1:
            raise ValueError("captureConfig.firstN.number must be 1 or more")
        if packet.protocol_number() == PROTOCOLS["icmp" if packet.version == 6 else "icmpv6"]:
            raise ValueError(f"packet.ipFamily is {packet.ip_family}: use ICMP for IPv4 and ICMPv6 for IPv6")
        flags = tcp.flags if tcp else []
        if len(flags) + len(packet.icmp_messages()) > MAX_ALTERNATIVES:
            raise ValueError(f"too many TCP flags or ICMP messages: list at most {MAX_ALTERNATIVES}")
        if any(each.mask is not None and each.value & ~each.mask for each in flags):
            raise ValueError("a TCP flags value has bits outside of its mask: add them to the mask")
        for ip in filter(None, (self.source.ip, self.destination.ip)):
            if "%" in ip or ip_address(ip).version != packet.version:
                raise ValueError(f"{ip} is not an {packet.ip_family} address: change it or packet.ipFamily")


class PacketCaptureStatus(_Shape):
    node_name: str = ""
    number_captured: int = 0
    number_dropped: int = 0
    file_path: str = ""
    conditions: list[Condition] = []

    def condition(self, kind: str) -> Condition:
        """Return the condition of this type, or an empty one."""
        return next((each for each in self.conditions if each.type == kind), Condition())

    def is_true(self, kind: str) -> bool:
        return self.condition(kind).status == "True"


class PacketCapture(_Shape):
    metadata: TimestampedMeta = field(default_factory=TimestampedMeta)
    spec: PacketCaptureSpec = field(default_factory=PacketCaptureSpec)
    status: PacketCaptureStatus = field(default_factory=PacketCaptureStatus)

    @property
    def owner(self) -> str:
        """The Namespace of the LocalPacketCapture that this object stores; otherwise empty."""
        namespace = (self.metadata.labels or {}).get(NAMESPACE_LABEL, "")
        return namespace if self.metadata.name.startswith(local_prefix(namespace)) else ""


def _number(what: str, value: int | str, names: Mapping[str, int]) -> int:
    if isinstance(value, int):
        if not 0 <= value <= 255:
            raise ValueError(f"invalid {what} integer: {value}; must be between 0 and 255")
        return value
    if value.lower() not in names:
        raise ValueError(
            f'invalid {what} string: "{value[:40]}"; supported values are: [{" ".join(names)}] '
            "(case insensitive)"
        )
    return names[value.lower()]
