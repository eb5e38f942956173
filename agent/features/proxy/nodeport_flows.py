"""NodePort flows: mark packets to the Node's IPs, so that each NodePort matches only that mark and its port.

``load_balancer_flows`` then treats a NodePort like any other frontend.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterator

from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import NORMAL, Builder
from agent.datapath.pipeline.entry import families
from agent.net.model import IPAddress

# Where the host sends packets for NodePorts.
VIRTUAL_NODE_PORT = {
    4: ipaddress.ip_address("169.254.0.252"),
    6: ipaddress.ip_address("fc01::aabb:ccdd:eefe"),
}


def node_port_flows(build: Builder, addresses: Collection[IPAddress]) -> Iterator[Flow]:
    """Yield the flows that mark packets to these Node IPs and to the virtual NodePort IP."""
    versions = families(build.layout)
    found = [VIRTUAL_NODE_PORT[version] for version in versions]
    found += [ip for ip in addresses if ip.version in versions and not ip.is_loopback]
    for address in found:
        yield build.flow(t.NODE_PORT_MARK, NORMAL, m.nw_dst(address), do=(r.TO_NODE_PORT.load(1),))


def to_node_port(protocol: int, port: int, version: int) -> tuple[bytes, bytes]:
    """Return the match for one NodePort."""
    return m.tp_dst(protocol, port, version=version), r.TO_NODE_PORT.match(1)
