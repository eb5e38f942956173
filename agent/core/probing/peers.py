"""Choose the Nodes and addresses to probe."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator

from agent.core.nodes.objects import NodeFacts
from agent.net.model import IPAddress, NodeConfig
from runtime.pace import paced


def peer_addresses(own: NodeConfig, nodes: Iterable[NodeFacts]) -> Iterator[tuple[str, IPAddress]]:
    """Yield the peers' gateway IPs, so that probes take the Pods' path; in chained mode, Node IPs."""
    families = {ip.version for ip in own.gateway_ips}
    for node in nodes:
        if node.name != own.name:
            gateways = (cidr[1] for cidr in node.pod_cidrs if cidr.prefixlen < cidr.max_prefixlen)
            addresses: Iterable[IPAddress] = node.transport_ips if own.traffic_mode.chained else gateways
            yield from ((node.name, ip) for ip in addresses if ip.version in families)


async def sample(own: str, names: Iterable[str]) -> list[str]:
    """Return the two Nodes on each side of this one, on a ring that is ordered by the hashes of their names.

    The ring connects all Nodes, so some pair spans any division of the cluster, such as a link between two
    sites. Both Nodes of a pair choose each other, and a new Node changes the samples of only four others.
    """
    hashes = {name: hashlib.sha256(name.encode()).digest() async for name in paced({own, *names})}
    ring = sorted(hashes, key=hashes.__getitem__)
    position = ring.index(own)
    return sorted({ring[(position + offset) % len(ring)] for offset in (-2, -1, 1, 2)} - {own})
