"""The flows that drop a held Pod's new connections.

Both directions are in the first egress table, which sees every packet after a Service's endpoint is chosen.
They match addresses and not the Pod's port, because kube-proxy returns a Pod's packets through the gateway.
As with a Drop rule, the metric table drops the packet, so that Traceflow can report it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from ipaddress import ip_address, ip_network

from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline.building import NORMAL, Builder
from agent.datapath.pipeline.clauses import fragment_matches, service_matches
from agent.datapath.pipeline.policy_tables import TABLES
from agent.datapath.pipeline.tables import Feature
from agent.net.model import Direction, ServicePort
from apis.antrea.drops import DropReason
from apis.controlplane.holds import Hold

_NEW = m.ct_state("+new+trk")


def hold_flows(build: Builder, ips: Iterable[str], holds: Iterable[Hold]) -> Iterator[Flow]:
    """Yield the flows for the Pod with these addresses. Raises ValueError for an invalid address."""
    table, priority = TABLES[Direction.EGRESS].entry(build.layout)
    metric = TABLES[Direction.EGRESS].metric
    deny = (r.DENIED_CONJUNCTION.load(r.BY_HOLD), r.DENIED.load(1))
    held = (r.DENIED.match(1), r.DENIED_CONJUNCTION.match(r.BY_HOLD))
    yield build.drop(DropReason.HOLD, metric, NORMAL + 1, *held)
    own = {ip.version: ip for ip in map(ip_address, ips)}
    userspace = Feature.STATELESS_SCTP in build.layout.features
    for hold in holds:
        for network in map(ip_network, hold.networks):
            if (ip := own.get(network.version)) is not None:
                ends = (
                    (m.nw_src(ip), m.nw_dst(network)) if hold.outgoing else (m.nw_src(network), m.nw_dst(ip))
                )
                for traffic in _traffic(hold, ip.version, userspace):
                    yield build.flow(table, priority, *ends, *traffic, do=deny, goto=metric)


def _traffic(hold: Hold, version: int, userspace: bool) -> Iterator[tuple[bytes, ...]]:
    """Yield the matches. The userspace datapath does not track SCTP, and shows no ports in fragments."""
    if not hold.ports:
        yield (_NEW,)
        if userspace:
            yield (m.protocol(f.PROTO_SCTP, version),)
    for ports in hold.ports:
        service = ServicePort(ports.protocol, ports.first, ports.last)
        for match in service_matches(service, version):
            yield (match,) if userspace and ports.protocol == "SCTP" else (match, _NEW)
        for match in fragment_matches(service, version) if userspace else ():
            yield match, _NEW
