"""Routes and nftables chains that make the host forward the probes between Nodes, as it forwards Pod traffic.

Probes have the addresses of gateways, which a host would not forward. PROBE_IP stands in for the local one
while the host chooses the route. See agent/features/nodeprobes/README.md.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from ipaddress import ip_network

from agent.host.route_batch import Route
from agent.net.model import IPNetwork, NodeConfig
from agent.net.wellknown import PROBE_IP, PROBE_NEXT_HOP, PROBE_PORT, PROBE_REPLY_PORT

_PORTS = " ".join(f"udp {end} {PROBE_PORT}-{PROBE_REPLY_PORT}" for end in ("dport", "sport"))


def probe_routes(node: NodeConfig, device: int) -> Iterator[Route]:
    """Yield the routes into the bridge. Without a next hop, the host would resolve the gateway's address."""
    for gateway in node.gateway_ips if node.traffic_mode.routes else ():
        next_hop = PROBE_NEXT_HOP[gateway.version]
        yield Route(ip_network(PROBE_IP[gateway.version]), next_hop, device)
        if gateway.version == 6:
            yield Route(ip_network(next_hop), None, device)


def probe_chains(node: NodeConfig, cidrs: Sequence[IPNetwork]) -> list[str]:
    """Return the chains, if the traffic mode has routed paths. ``cidrs`` are the Pod CIDRs of all Nodes."""
    if not node.traffic_mode.routes:
        return []
    device = f'"{node.gateway_name}"'
    before, after = [], []
    for gateway in node.gateway_ips:
        family, stand_in = "ip" if gateway.version == 4 else "ip6", PROBE_IP[gateway.version]
        peers = [str(cidr[1]) for cidr in cidrs if cidr.version == gateway.version and gateway not in cidr]
        if not peers:
            continue
        leaving = f"{family} saddr {stand_in} iifname {device}"
        arriving = f"iifname != {device} {_PORTS} {family} saddr {{ {', '.join(peers)} }}"
        before += [
            f"{leaving} notrack",
            f"{family} daddr {gateway} {arriving} notrack {family} daddr set {stand_in}",
        ]
        after += [
            f"{leaving} {family} saddr set {gateway}",
            f"{family} daddr {stand_in} {arriving} {family} daddr set {gateway}",
        ]
    lines = []
    for hook, rules in (("prerouting", before), ("forward", after)):
        if rules:
            body = (f"type filter hook {hook} priority raw; policy accept;", *rules)
            lines += [f"  chain probes_{hook} {{", *(f"    {line}" for line in body), "  }"]
    return lines
