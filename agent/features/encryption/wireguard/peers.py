"""Compute the WireGuard peers from Nodes and Egresses."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping

from agent.core.nodes.objects import WIREGUARD_ANNOTATION, NodeFacts
from agent.features.encryption.wireguard.device import Peer
from agent.host.wireguard import PUBLIC_KEY
from agent.net.model import IPAddress


def peers_of(
    own: str, nodes: Iterable[NodeFacts], owners: Mapping[IPAddress, str]
) -> tuple[dict[str, Peer], dict[str, str]]:
    """Return the peers by public key, and an error for each Node without a usable key. ``owners`` maps Egress
    IPs to their Nodes.
    """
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
        elif not PUBLIC_KEY.fullmatch(node.wireguard_key):
            problems[node.name] = f"its annotation {WIREGUARD_ANNOTATION} is no key: restart its agent"
        elif node.wireguard_key in names:
            problems[node.name] = f"it has the same key as Node {names[node.wireguard_key]}"
        else:
            names[node.wireguard_key] = node.name
            inside = (*node.transport_ips, *owned.get(node.name, ()))
            endpoint = min(node.transport_ips, key=lambda ip: ip.version not in families)
            peers[node.wireguard_key] = Peer(endpoint, frozenset(ipaddress.ip_network(ip) for ip in inside))
    return peers, problems
