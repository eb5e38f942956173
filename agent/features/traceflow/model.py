"""Data types shared by the Traceflow components."""

from __future__ import annotations

from dataclasses import dataclass

from agent.net.model import IPAddress, PodInterface


@dataclass(frozen=True, slots=True)
class TracedPacket:
    """The headers of an injected packet, or a live-traffic filter in which None and port 0 match anything."""

    version: int
    source: IPAddress | None
    destination: IPAddress | None
    protocol: int | None
    source_port: int = 0
    destination_port: int = 0
    tcp_flags: int | None = None
    ttl: int = 64
    ip_flags: int = 0  # of IPv4
    icmp_id: int = 0
    icmp_sequence: int = 0


@dataclass(frozen=True, slots=True)
class LiveTrafficFilter:
    """Selects live traffic: the first packet of each connection that matches one of ``packets``, to the local
    ``pod`` if ``received`` and otherwise from it.
    """

    pod: PodInterface
    packets: tuple[TracedPacket, ...]
    received: bool


@dataclass(frozen=True, slots=True)
class Trace:
    """The parameters of a trace's flows. ``tag`` is the DSCP value that the packet carries across Nodes."""

    tag: int
    live: bool = False  # real traffic, which is forwarded normally
    dropped_only: bool = False
    catch: LiveTrafficFilter | None = None
    # Send an injected packet without an endpoint to the host, where kube-proxy may have one.
    by_host: bool = False
