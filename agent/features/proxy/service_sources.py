"""Flows that enforce ``loadBalancerSourceRanges``.

    PreRoutingClassifier ─┬─ from one of the ranges ─▶ SessionAffinity, ServiceLB
                          └─ from elsewhere ─────────▶ dropped

The check precedes session affinity, which therefore cannot bypass it. Established connections continue, as
with kube-proxy.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, NORMAL, Builder
from agent.features.proxy.model import Frontend
from agent.net.model import IPAddress, IPNetwork, NodeConfig
from apis.antrea.drops import DropReason

BETWEEN = (HIGH + NORMAL) // 2


def source_range_flows(
    build: Builder, node: NodeConfig, look_up: tuple[bytes, ...], protocol: int, frontend: Frontend
) -> Iterator[Flow]:
    """Yield flows that restrict a frontend to its source ranges, if any. Allowed packets run ``look_up``."""
    if not frontend.sources or frontend.ip is None:
        return
    version = frontend.ip.version
    there = (m.nw_dst(frontend.ip), m.tp_dst(protocol, frontend.port, version=version))
    yield build.drop(DropReason.SOURCE_RANGE, t.PRE_ROUTING_CLASSIFIER, BETWEEN, *there)
    for source in _sources(node, frontend.sources):
        yield build.flow(t.PRE_ROUTING_CLASSIFIER, HIGH, *there, m.nw_src(source), do=look_up)


def _sources(node: NodeConfig, ranges: tuple[IPNetwork, ...]) -> Iterator[IPAddress | IPNetwork]:
    """Yield the ranges and, if they allow this Node, the gateway IP that its host traffic uses."""
    yield from ranges
    version = ranges[0].version
    if any(ip in network for ip in node.transport_ips if ip.version == version for network in ranges):
        yield from (ip for ip in node.gateway_ips if ip.version == version)
