"""nftables rules that redirect single ports of an external IP into the bridge.

kube-vip and keepalived put a Service's IP on a Node's interface. There, the local route wins over any route
into the bridge. On the other Nodes, such a route would also capture the IP's other ports, such as SSH.

So the virtual NodePort IP stands in for the external IP while the host chooses a route, and the packet's
conntrack entry then restores the address. Replies take the same detour, because the host does not route a
packet from one of its own addresses. This is not NAT: the bridge sees the same packets as with a route, also
inside ICMP errors, and needs no flows that depend on where the IP is.

The rules apply to tracked packets only, and so not to the IPs that have a route and are on no interface.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.host.hostrules import HOST_LOCAL_MARK
from agent.host.localsources import local_sources
from agent.net.model import NodeConfig
from agent.net.wellknown import VIRTUAL_NODE_IP

OVERSIZED_ZONE = 65530

# The address is replaced after conntrack and before kube-proxy's NAT, and restored before any firewall.
_HOOKS = {
    "shared-prerouting": "filter hook prerouting priority -110",
    "shared-output": "route hook output priority -110",
    "shared-oversized": "filter hook prerouting priority -290",
    "restore-input": "filter hook input priority -310",
    "restore-forward": "filter hook forward priority -310",
    "restore-output": "filter hook output priority -90",
}


def shared_ip_chains() -> dict[str, list[str]]:
    """Return the first lines of each chain, by its name."""
    chains = {name: [f"type {hook}; policy accept;"] for name, hook in _HOOKS.items()}
    for name in ("shared-prerouting", "shared-output"):
        chains[name].append("ct state invalid,untracked accept")  # no entry could restore the address
    return chains


def shared_ip_rules(node: NodeConfig, version: int, ports: str) -> Iterator[tuple[str, str]]:
    """Yield the chain and text of each rule for one IP version. ``ports`` names the set of external ports."""
    family, icmp = ("ip", "icmp") if version == 4 else ("ip6", "ipv6-icmp")
    gateway, stand_in = f'"{node.gateway_name}"', VIRTUAL_NODE_IP[version]
    request = f"{family} daddr . meta l4proto . th dport @{ports}"
    for address, end, arrival in (
        ("daddr", "d", f"iifname != {gateway}"),
        ("saddr", "s", f"iifname {gateway}"),
    ):
        replace = f"{family} {address} set {stand_in}"
        packet = f"{family} {address} . meta l4proto . th {end}port @{ports}"
        yield "shared-prerouting", f"{arrival} {packet} {replace}"
        if address == "daddr":
            yield "shared-output", f"{packet} {replace}"
        # A connection that was open before the host tracked it may have an entry in either direction.
        for direction in ("original", "reply"):
            tracked = f"ct {direction} {family} {address}"
            port = f"ct {direction} proto-{'dst' if end == 'd' else 'src'}"
            error = f"meta l4proto {icmp} ct state related ct direction {direction}"
            yield (
                "shared-prerouting",
                f"{error} {arrival} {tracked} . ct original protocol . {port} @{ports} {replace}",
            )
            replaced = f"{family} {address} {stand_in} ct status and dnat == 0 ct direction {direction}"
            for chain in ("restore-forward", "restore-output" if address == "daddr" else "restore-input"):
                yield chain, f"{replaced} {family} {address} set {tracked}"
    for source in () if node.userspace_datapath else local_sources(node, version):
        # ``agent.host.hostrules`` marks only the packets whose first route leads to the gateway.
        mark = f"meta mark set meta mark or {HOST_LOCAL_MARK:#x}"
        yield "shared-output", f"{family} daddr {stand_in} {source} {mark}"
    # The host reports a packet that exceeds the gateway's MTU before the address is restored. Only real NAT
    # corrects the header in that ICMP error, so such datagrams get a translated entry in a zone of their own.
    oversized = f"meta l4proto udp meta length > {node.mtu} iifname != {gateway} {request}"
    yield "shared-oversized", f"{oversized} ct zone set {OVERSIZED_ZONE}"
    replaced = f"{family} daddr {stand_in} ct zone {OVERSIZED_ZONE}"
    yield "nat-prerouting-proxy-all", f"{replaced} dnat {family} to {stand_in}"
    yield "restore-forward", f"{replaced} {family} daddr set ct original {family} daddr"
