"""Who is at the other end of antrea-wg0, as Node objects and Egresses say it."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Mapping

from agent.model import IPAddress
from agent.nodes.objects import WIREGUARD_ANNOTATION, NodeFacts
from agent.wireguard.device import Peer

_KEY = re.compile(r"[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=")  # 32 bytes in base64


def peers_of(
    own: str, nodes: Iterable[NodeFacts], owners: Mapping[IPAddress, str]
) -> tuple[dict[str, Peer], dict[str, str]]:
    """By public key; and the nodes that cannot be reached, with the reason. ``owners`` are the nodes that
    have Egress IPs."""
    peers: dict[str, Peer] = {}
    names: dict[str, str] = {}
    problems: dict[str, str] = {}
    owned: dict[str, list[IPAddress]] = {}
    for ip, owner in owners.items():
        owned.setdefault(owner, []).append(ip)
    nodes = sorted(nodes, key=lambda node: node.name)
    families = {ip.version for node in nodes if node.name == own for ip in node.transport_ips}
    for node in nodes:
        if node.name == own or not node.transport_ips:
            continue
        if not node.wireguard_key:
            problems[node.name] = "it has published no key yet: its agent may not run, or not with WireGuard"
        elif not _KEY.fullmatch(node.wireguard_key):
            problems[node.name] = f"its annotation {WIREGUARD_ANNOTATION} is no key: restart its agent"
        elif node.wireguard_key in names:
            problems[node.name] = f"it has the same key as Node {names[node.wireguard_key]}"
        else:
            names[node.wireguard_key] = node.name
            inside = (*node.transport_ips, *owned.get(node.name, ()))
            endpoint = min(node.transport_ips, key=lambda ip: ip.version not in families)
            peers[node.wireguard_key] = Peer(endpoint, frozenset(ipaddress.ip_network(ip) for ip in inside))
    return peers, problems
