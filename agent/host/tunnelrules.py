"""nftables chains for the tunnel port: drop the packets of Pods, and exempt those of Nodes from conntrack."""

from __future__ import annotations

from agent.host.nft_drops import drop
from agent.net.model import NodeConfig
from apis.antrea.drops import DropReason

# Geneve's protocol type and VXLAN's flags. A reply to a client on the tunnel port has neither.
_HEADERS = {"geneve": "@th,80,16 0x6558", "vxlan": "@th,64,32 0x08000000"}
_DROP = drop(DropReason.TUNNEL_GUARD)


def can_skip_conntrack(node: NodeConfig) -> bool:
    """Return whether the Node has kernel tunnels that use another UDP source port for each connection."""
    return not node.userspace_datapath and node.tunnel_type in _HEADERS


def guard_chains(node: NodeConfig) -> list[str]:
    """Return chains that drop tunnel packets from Pods, whose inner source address a Node would trust.

    The rules cover every destination, because a Node accepts tunnel packets on addresses that its peers do
    not know. Replies pass: a client can happen to use the tunnels' port as its own.
    """
    if (tunnels := node.tunnels) is None or node.tunnel_packets_from_pods:
        return []
    gateway = f'"{node.gateway_name}"'
    lines = []
    for hook, leaving in (("input", ""), ("forward", f"oifname != {gateway} ")):
        lines += _chain(
            f"tunnels_{hook}",
            f"{hook} priority filter - 3",
            f"iifname {gateway} {leaving}{tunnels.match} ct state new,invalid {_DROP}",
            # A Pod of another Node can reach a NodePort whose target is the tunnel port.
            f"{tunnels.match} {leaving}ct state new ct status dnat {_DROP}",
        )
    if can_skip_conntrack(node):
        # An untracked reply would reach the tunnel instead of the client. The agent's source NAT avoids the
        # port, but kube-proxy's does not. The client's next packet gets another random port.
        lines += _chain(
            "tunnels_snat",
            "postrouting priority srcnat + 2",
            f"udp sport {tunnels.port} oifname != {gateway} ct direction original ct status snat {_DROP}",
        )
    return lines


def notrack_chains(node: NodeConfig) -> list[str]:
    """Return chains that exempt this Node's tunnel packets from connection tracking.

    Packets from and to Pods, and forwarded packets, stay tracked for ``guard_chains`` and for NAT.
    """
    if node.tunnels is None or not can_skip_conntrack(node):
        return []
    tunnel, gateway = f"{node.tunnels.match} {_HEADERS[node.tunnel_type]}", f'"{node.gateway_name}"'
    local = [f"{'ip' if ip.version == 4 else 'ip6'} daddr {ip}" for ip in node.transport_ips]
    if node.nft_fib:  # slower, but tunnels also end at Egress IPs
        local.append("fib daddr type local")
    arriving = (f"{tunnel} iifname != {gateway} {destination} notrack accept" for destination in local)
    return [
        *_chain("notrack_prerouting", "prerouting priority raw", *arriving),
        *_chain("notrack_output", "output priority raw", f"{tunnel} oifname != {gateway} notrack"),
    ]


def _chain(name: str, hook: str, *rules: str) -> list[str]:
    body = (f"type filter hook {hook}; policy accept;", *rules)
    return [f"  chain {name} {{", *(f"    {line}" for line in body), "  }"]
