"""Convert a Traceflow spec into the packet to inject or the filter for live traffic.

Unspecified headers match any live traffic, and get defaults in an injected packet (ICMP echo request, TCP
SYN, the Service's port or 80). The IP family is one that both ends have, unless ``ipv6Header`` requires IPv6.
"""

from __future__ import annotations

import random
from collections.abc import Iterable
from ipaddress import ip_address
from typing import Any, Final

import msgspec

from agent.core import lookup
from agent.core.interfaces import InterfaceStore
from agent.datapath.openflow.codec.fields import PROTO_ICMP, PROTO_ICMPV6, PROTO_SCTP, PROTO_TCP, PROTO_UDP
from agent.features.traceflow.model import TracedPacket
from agent.net.model import IPAddress, PodInterface
from apis.antrea.traceflows import IPHeader, IPv6Header, TCPHeader, TraceflowSpec, UDPHeader
from client.errors import ApiError, ConnectionFailed
from client.resources import PODS, SERVICES
from client.rest import RestClient

SYN: Final = 2
TTL: Final = 64
USUAL_PORT: Final = 80  # conntrack treats packets to port 0 as invalid
# Random source ports keep a packet from matching an earlier one's conntrack entry.
EPHEMERAL: Final = range(32768, 61000)
_NUMBERS: Final = {"TCP": PROTO_TCP, "UDP": PROTO_UDP, "SCTP": PROTO_SCTP}


class Untraceable(Exception):
    """The spec describes no valid packet. The message is upstream's where one exists."""


class ResolvedPeer(msgspec.Struct, frozen=True):
    """The resolved peer of the traced Pod."""

    ips: tuple[IPAddress, ...]
    missing: str  # error for a missing IP family; {} is the version
    ports: tuple[tuple[int | None, int], ...] = ()  # of a Service, with their protocols

    @property
    def protocol(self) -> int | None:
        """The protocol of the Service's first port, if any."""
        return self.ports[0][0] if self.ports else None

    def port(self, protocol: int | None) -> int:
        return next((port for each, port in self.ports if each == protocol), USUAL_PORT)


async def resolve_destination(
    spec: TraceflowSpec, interfaces: InterfaceStore, kube: RestClient
) -> ResolvedPeer | None:
    """Resolve the destination; None for live traffic to any destination. Raises Untraceable."""
    end = spec.destination
    if end.ip:
        return _address(end.ip, "destination")
    if end.pod:
        local = interfaces.by_pod(end.namespace, end.pod)
        ips = local.ips if local is not None else lookup.addresses(await _found(kube, end.namespace, end.pod))
        return ResolvedPeer(ips, "destination Pod does not have an IPv{} address")
    if end.service:
        service = await _found(kube, end.namespace, end.service, service=True)
        ports = service["spec"].get("ports") or ()
        if not ports and not spec.live_traffic:
            raise Untraceable("destination Service does not have any ports")
        if not (ips := lookup.addresses(service)):
            raise Untraceable("destination Service does not have a ClusterIP")
        known = tuple((_NUMBERS.get(port.get("protocol", "TCP")), port["port"]) for port in ports)
        return ResolvedPeer(ips, "destination Service does not have an IPv{} ClusterIP", known)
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
        raise Untraceable(f'failed to get the destination {kind}: {kind.lower()}s "{name}" not found')
    return found


def resolve_source(spec: TraceflowSpec) -> ResolvedPeer | None:
    """Resolve the source IP of live traffic to a Pod; None for any source. Raises Untraceable."""
    return _address(spec.source.ip, "source") if spec.source.ip else None


def _address(text: str, what: str) -> ResolvedPeer:
    try:
        return ResolvedPeer((ip_address(text),), f"{what} IP does not match the IP header family")
    except ValueError:
        raise Untraceable(f"invalid {what} IP address") from None


def injected_packet(spec: TraceflowSpec, pod: PodInterface, far: ResolvedPeer) -> TracedPacket:
    """Return the packet to inject from ``pod`` to ``far``. Raises Untraceable."""
    versions = _versions(spec)
    for version in versions:
        source, destination = _of(pod.ips, version), _of(far.ips, version)
        if source is not None and destination is not None:
            return _packet(spec, version, source, destination, far)
    version = far.ips[0].version if len(versions) > 1 and len(far.ips) == 1 else versions[0]
    if _of(pod.ips, version) is None:
        raise Untraceable(f"source Pod does not have an IPv{version} address")
    raise Untraceable(far.missing.format(version))


def live_filters(
    spec: TraceflowSpec, pod: PodInterface, far: ResolvedPeer | None, *, received: bool
) -> tuple[TracedPacket, ...]:
    """Return a filter for the Pod's live traffic in each usable IP family. Raises Untraceable."""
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
    far: ResolvedPeer | None,
) -> TracedPacket:
    """Build a packet from the spec. If ``far`` is None, build a live-traffic filter without defaults."""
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
    """Return the spec's IP protocol, if any. TCP takes precedence over UDP, then ICMP (Antrea v2.7)."""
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
