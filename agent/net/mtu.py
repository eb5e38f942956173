"""Compute the Pod MTU: the transport device's MTU minus encapsulation overhead (Antrea v2.7)."""

from __future__ import annotations

from collections.abc import Iterable

from agent.net.model import IPAddress, TrafficMode

# Bytes that an encapsulation adds, on a node with IPv4 only and on one with any IPv6 address.
TUNNEL_OVERHEAD = {"geneve": (50, 70), "vxlan": (50, 70), "gre": (42, 42), "stt": (0, 0)}
WIREGUARD_OVERHEAD = (60, 80)
IPSEC_OVERHEAD = 38
UDP_HEADER = 8
MINIMUM_MTU = {4: 68, 6: 1280}  # by IP version; the kernel turns the protocol off below it
ENCAP_LIMIT = 65000  # a tunnel over loopback-like devices must not produce larger packets than IP can carry


def pod_mtu(
    transport_mtu: int,
    *,
    default_mtu: int = 0,
    traffic_mode: TrafficMode = TrafficMode.ENCAP,
    tunnel_type: str = "geneve",
    encryption: str = "none",
    esp_in_udp: bool = False,
    ipv6: bool = False,
    multicluster: bool = False,
) -> int:
    """The MTU of pod interfaces and the gateway; a configured ``default_mtu`` is taken as it is."""
    if default_mtu:
        return default_mtu
    tunnels = traffic_mode.tunnels or multicluster
    overhead = TUNNEL_OVERHEAD[tunnel_type][ipv6] if tunnels else 0
    if encryption == "wireguard":
        overhead += WIREGUARD_OVERHEAD[ipv6]
    elif encryption == "ipsec":
        overhead += IPSEC_OVERHEAD + (UDP_HEADER if esp_in_udp else 0)
    mtu = transport_mtu - overhead
    return min(mtu, ENCAP_LIMIT) if tunnels else mtu


def wireguard_mtu(pods: int, tunnel_type: str, transport_ips: Iterable[IPAddress]) -> int:
    """Return the MTU that the WireGuard device needs to carry tunneled packets of Pod MTU ``pods``."""
    return pods + TUNNEL_OVERHEAD[tunnel_type][any(ip.version == 6 for ip in transport_ips)]
