"""The root classifier and the table-miss flows."""

from __future__ import annotations

from collections.abc import Iterator

from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline.building import MISS, NORMAL, Builder
from agent.datapath.pipeline.tables import ROOT_CLASSIFIER, Feature, Layout, PipelineKind


def families(layout: Layout) -> tuple[int, ...]:
    """The IP versions in use on the node: 4, 6 or both."""
    return tuple(number for number, each in ((4, Feature.IPV4), (6, Feature.IPV6)) if each in layout.features)


def entry_flows(build: Builder) -> Iterator[Flow]:
    """Yield the flows that steer IP and ARP into their pipelines, and the default table-miss flows."""
    layout = build.layout
    ip, arp = layout.first_of(PipelineKind.IP), layout.first_of(PipelineKind.ARP)
    for version in families(layout):
        yield build.flow(ROOT_CLASSIFIER, NORMAL, m.ip(version), goto=ip)
    if arp is not None:
        yield build.flow(ROOT_CLASSIFIER, NORMAL, m.arp(), goto=arp)
    for table in layout.tables:
        if not table.learned and not table.own_miss:
            following = None if table.drops else layout.next(table)
            yield build.flow(table, MISS, goto=following)
