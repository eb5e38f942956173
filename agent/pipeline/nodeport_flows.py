"""The flows of NodePorts: packets to the node's addresses are marked, and a port is found by that mark.

From there on a NodePort is balanced like every other frontend of its Service (``balancing``).
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterator

from agent.model import IPAddress
from agent.openflow.codec import match as m
from agent.openflow.codec.flow import Flow
from agent.pipeline import registers as r
from agent.pipeline import tables as t
from agent.pipeline.building import NORMAL, Builder
from agent.pipeline.entry import families

# Where the host sends packets for NodePorts.
VIRTUAL_NODE_PORT = {
    4: ipaddress.ip_address("169.254.0.252"),
    6: ipaddress.ip_address("fc01::aabb:ccdd:eefe"),
}


def node_port_flows(build: Builder, addresses: Collection[IPAddress]) -> Iterator[Flow]:
    """NodePorts are reached at these addresses of the node, and where the host sends what comes there."""
    versions = families(build.layout)
    found = [VIRTUAL_NODE_PORT[version] for version in versions]
    found += [ip for ip in addresses if ip.version in versions and not ip.is_loopback]
    for address in found:
        yield build.flow(t.NODE_PORT_MARK, NORMAL, m.nw_dst(address), do=(r.TO_NODE_PORT.load(1),))


def to_node_port(protocol: int, port: int, version: int) -> tuple[bytes, bytes]:
    """What the flows of one NodePort match on."""
    return m.tp_dst(protocol, port, version=version), r.TO_NODE_PORT.match(1)
