"""From the spec of a Traceflow to the packet that it asks for.

Where the spec says nothing of a header, a packet that is made up has a usual one (an ICMP echo request, a TCP
SYN, the Service's port or 80), and live traffic may have any. IPv4 or IPv6 follows from what both ends have,
unless ``ipv6Header`` demands IPv6.
"""

from __future__ import annotations

import random
from collections.abc import Iterable
from ipaddress import ip_address
from typing import Any, Final

import msgspec

from agent import lookup
from agent.interfaces import InterfaceStore
from agent.model import IPAddress, PodInterface
from agent.openflow.codec.fields import PROTO_ICMP, PROTO_ICMPV6, PROTO_SCTP, PROTO_TCP, PROTO_UDP
from agent.traceflow.model import TracedPacket
from apis.antrea.traceflows import IPHeader, IPv6Header, TCPHeader, TraceflowSpec, UDPHeader
from client.errors import ApiError, ConnectionFailed
from client.resources import PODS, SERVICES
from client.rest import RestClient

SYN: Final = 2
TTL: Final = 64
USUAL_PORT: Final = 80  # connection tracking takes a packet to port 0 for broken
# Connection tracking must not know the connection of an earlier packet.
EPHEMERAL: Final = range(32768, 61000)
_NUMBERS: Final = {"TCP": PROTO_TCP, "UDP": PROTO_UDP, "SCTP": PROTO_SCTP}


class Untraceable(Exception):
    """Why there is no such packet; in Antrea's words where it has some."""


class Far(msgspec.Struct, frozen=True):
    """The other end, as the spec names it."""

    ips: tuple[IPAddress, ...]
    missing: str  # what to say where it has no address of the family, which stands for {}
    ports: tuple[tuple[int | None, int], ...] = ()  # of a Service, with their protocols

    @property
    def protocol(self) -> int | None:
        """Of a Service's first port."""
        return self.ports[0][0] if self.ports else None

    def port(self, protocol: int | None) -> int:
        return next((port for each, port in self.ports if each == protocol), USUAL_PORT)


async def far_end(spec: TraceflowSpec, interfaces: InterfaceStore, kube: RestClient) -> Far | None:
    """Where the packet goes; None where live traffic may go anywhere. Raises Untraceable."""
    end = spec.destination
    if end.ip:
        return _address(end.ip, "destination")
    if end.pod:
        local = interfaces.by_pod(end.namespace, end.pod)
        ips = local.ips if local is not None else lookup.addresses(await _found(kube, end.namespace, end.pod))
        return Far(ips, "destination Pod does not have an IPv{} address")
    if end.service:
        service = await _found(kube, end.namespace, end.service, service=True)
        ports = service["spec"].get("ports") or ()
        if not ports and not spec.live_traffic:
            raise Untraceable("destination Service does not have any ports")
        if not (ips := lookup.addresses(service)):
            raise Untraceable("destination Service does not have a ClusterIP")
        known = tuple((_NUMBERS.get(port.get("protocol", "TCP")), port["port"]) for port in ports)
        return Far(ips, "destination Service does not have an IPv{} ClusterIP", known)
    if not spec.live_traffic:
        raise Untraceable("destination is not specified")
    return None


async def _found(kube: RestClient, namespace: str, name: str, *, service: bool = False) -> dict[str, Any]:
    kind = "Service" if service else "Pod"
    try:
        found = await lookup.by_name(kube, SERVICES if service else PODS, namespace, name)
    except (ApiError, ConnectionFailed) as error:
        raise Untraceable(f"failed to get the destination {kind}: {error}") from error
    if found is None:
        raise Untraceable(f"failed to get the destination {kind}: there is no {kind} {namespace}/{name}")
    return found


def near_end(spec: TraceflowSpec) -> Far | None:
    """Where packets to a pod come from; None for anywhere. Raises Untraceable."""
    return _address(spec.source.ip, "source") if spec.source.ip else None


def _address(text: str, what: str) -> Far:
    try:
        return Far((ip_address(text),), f"{what} IP does not match the IP header family")
    except ValueError:
        raise Untraceable(f"invalid {what} IP address") from None


def made_up(spec: TraceflowSpec, pod: PodInterface, far: Far) -> TracedPacket:
    """The packet that the pod is to have sent. Raises Untraceable."""
    versions = _versions(spec)
    for version in versions:
        source, destination = _of(pod.ips, version), _of(far.ips, version)
        if source is not None and destination is not None:
            return _packet(spec, version, source, destination, far)
    version = far.ips[0].version if len(versions) > 1 and len(far.ips) == 1 else versions[0]
    if _of(pod.ips, version) is None:
        raise Untraceable(f"source Pod does not have an IPv{version} address")
    raise Untraceable(far.missing.format(version))


def looked_for(
    spec: TraceflowSpec, pod: PodInterface, far: Far | None, *, received: bool
) -> tuple[TracedPacket, ...]:
    """What packets of the pod look like, with IPv4 and with IPv6. Raises Untraceable."""
    found = []
    for version in _versions(spec):
        other = None if far is None else _of(far.ips, version)
        if _of(pod.ips, version) is None or (other is None and far is not None):
            continue
        source, destination = (other, None) if received else (None, other)
        found.append(_packet(spec, version, source, destination, None))
    if not found:
        version = _versions(spec)[0]
        missing = far.missing if far is not None and _of(pod.ips, version) else "the Pod has no IPv{} address"
        raise Untraceable(missing.format(version))
    return tuple(found)


def _versions(spec: TraceflowSpec) -> tuple[int, ...]:
    return (6,) if spec.packet.ipv6_header is not None else (4, 6)


def _of(ips: Iterable[IPAddress], version: int) -> IPAddress | None:
    return next((ip for ip in ips if ip.version == version), None)


def _packet(
    spec: TraceflowSpec,
    version: int,
    source: IPAddress | None,
    destination: IPAddress | None,
    far: Far | None,
) -> TracedPacket:
    """``far`` None: of live traffic, where what is not said may be anything."""
    headers = spec.packet
    transport, made = headers.transport_header, far is not None
    ipv4, ipv6 = headers.ip_header or IPHeader(), headers.ipv6_header or IPv6Header()
    protocol = _protocol(spec, version) or (far.protocol if far is not None else None)
    if protocol is None and made:
        protocol = PROTO_ICMP if version == 4 else PROTO_ICMPV6
    ports: TCPHeader | UDPHeader = UDPHeader()
    if protocol == PROTO_TCP:
        ports = transport.tcp or TCPHeader()
    elif protocol == PROTO_UDP:
        ports = transport.udp or UDPHeader()
    echo = transport.icmp
    flags = transport.tcp.flags if transport.tcp is not None else None
    return TracedPacket(
        version,
        source,
        destination,
        protocol,
        source_port=ports.src_port or (random.choice(EPHEMERAL) if made else 0),
        destination_port=ports.dst_port
        or (far.port(protocol) if far is not None and protocol in _NUMBERS.values() else 0),
        tcp_flags=SYN if flags is None and made else flags,
        ttl=(ipv6.hop_limit if version == 6 else ipv4.ttl) or TTL,
        ip_flags=ipv4.flags,
        icmp_id=echo.id if echo is not None else random.choice(EPHEMERAL),
        icmp_sequence=echo.sequence if echo is not None else 0,
    )


def _protocol(spec: TraceflowSpec, version: int) -> int | None:
    """What the spec says, TCP before UDP before ICMP (Antrea v2.7)."""
    headers = spec.packet
    transport = headers.transport_header
    if transport.tcp is not None:
        return PROTO_TCP
    if transport.udp is not None:
        return PROTO_UDP
    number = headers.ipv6_header.next_header if headers.ipv6_header is not None else None
    if number is None and headers.ip_header is not None:
        number = headers.ip_header.protocol or None
    if transport.icmp is not None or number in (PROTO_ICMP, PROTO_ICMPV6):
        return PROTO_ICMP if version == 4 else PROTO_ICMPV6
    return number
