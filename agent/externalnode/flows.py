"""The bridge of an external node has two ports: what policies let pass goes out of the other one."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from agent.externalnode.config import BypassRule
from agent.externalnode.devices import HOST, UPLINK
from agent.model import Direction, ServicePort
from agent.openflow.codec import match as m
from agent.openflow.codec.flow import Flow
from agent.pipeline import registers as r
from agent.pipeline import tables as t
from agent.pipeline.building import NORMAL, Builder
from agent.pipeline.clauses import service_matches
from agent.pipeline.policy_tables import TABLES


def flows(build: Builder, bypass: Iterable[BypassRule]) -> list[Flow]:
    """Each once, also where the configuration repeats a rule."""
    return list({flow.key: flow for flow in (*_forwarding(build), *_bypassing(build, bypass))}.values())


def _forwarding(build: Builder) -> Iterator[Flow]:
    table = t.L2_FORWARDING_CALC
    for source, target in ((HOST, UPLINK), (UPLINK, HOST)):
        output = (r.TARGET_PORT.load(target.ofport), r.OUTPUT.load(r.TO_PORT))
        yield build.flow(table, NORMAL, m.in_port(source.ofport), do=output, goto=build.next(table))


def _bypassing(build: Builder, bypass: Iterable[BypassRule]) -> Iterator[Flow]:
    """They pass as established connections do."""
    for rule in bypass:
        ingress = rule.direction == "ingress"
        tables = TABLES[Direction.INGRESS if ingress else Direction.EGRESS]
        table, priority = tables.entry(build.layout)
        peer = m.nw_src(rule.network) if ingress else m.nw_dst(rule.network)
        service = ServicePort(None if rule.protocol == "ip" else rule.protocol, rule.port or None)
        for match in service_matches(service, rule.network.version):
            yield build.flow(table, priority, match, peer, goto=tables.metric)
