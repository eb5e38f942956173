"""The root classifier, the table-miss flows, and the flows that count dropped packets."""

from __future__ import annotations

from collections.abc import Iterator

from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import MISS, NO_DROP, NORMAL, Builder
from agent.datapath.pipeline.tables import ROOT_CLASSIFIER, Feature, Layout, PipelineKind
from apis.antrea.drops import BY_CODE, DropReason

# Why a table drops the packets that no flow matches.
_MISS_REASONS = {
    ROOT_CLASSIFIER: DropReason.UNSUPPORTED_PROTOCOL,
    t.ARP_SPOOF_GUARD: DropReason.SPOOFED_SOURCE,
    t.ARP_RESPONDER: DropReason.NO_DESTINATION,
    t.CLASSIFIER: DropReason.UNKNOWN_SENDER,
    t.SPOOF_GUARD: DropReason.SPOOFED_SOURCE,
    t.OUTPUT: DropReason.NO_DESTINATION,
    t.MULTICAST_EGRESS_POD_METRIC: DropReason.UNKNOWN_SENDER,
    t.MULTICAST_INGRESS_POD_METRIC: DropReason.NO_DESTINATION,
}


def families(layout: Layout) -> tuple[int, ...]:
    """The IP versions in use on the node: 4, 6 or both."""
    return tuple(number for number, each in ((4, Feature.IPV4), (6, Feature.IPV6)) if each in layout.features)


def entrances(layout: Layout) -> Iterator[tuple[bytes, t.Table | None]]:
    """Yield the match of each protocol that the Node forwards, and the first table of its pipeline."""
    for version in families(layout):
        yield m.ip(version), layout.first_of(PipelineKind.IP)
    if (arp := layout.first_of(PipelineKind.ARP)) is not None:
        yield m.arp(), arp


def entry_flows(build: Builder) -> Iterator[Flow]:
    """Yield the flows that steer IP and ARP into their pipelines, and the default table-miss flows."""
    layout = build.layout
    for protocol, first in entrances(layout):
        yield build.flow(ROOT_CLASSIFIER, NORMAL, protocol, goto=first)
    for table in layout.tables:
        if table.learned or table.own_miss:
            continue
        if table is t.MULTICAST_OUTPUT:  # the host and other Nodes have their copies
            yield build.flow(table, MISS, do=(NO_DROP,))
        elif table.drops or (following := layout.next(table)) is None:
            yield build.drop(_MISS_REASONS[table], table, MISS)
        else:
            yield build.flow(table, MISS, goto=following)
    # The flow exporter has taken this denied packet, which is already counted.
    yield build.flow(t.OUTPUT, MISS + 1, r.OUTPUT.match(r.TO_CONTROLLER), do=(NO_DROP,))
    for reason in BY_CODE.values():
        yield Flow(build.key(t.DROPPED, NORMAL, r.DROP_REASON.match(reason.code)), build.cookie, b"")
