"""Flows of an external node's two-port bridge, which forwards allowed packets to the opposite port."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from agent.config.externalnode import BypassRule
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import NORMAL, Builder
from agent.datapath.pipeline.clauses import service_matches
from agent.datapath.pipeline.policy_tables import TABLES
from agent.features.externalnode.devices import HOST, UPLINK
from agent.net.model import Address, Direction, OFPort, PolicyReference, PolicyRule, Precedence, ServicePort


def flows(build: Builder, bypass: Iterable[BypassRule]) -> list[Flow]:
    """Return the forwarding and bypass flows, without duplicates."""
    return list({flow.key: flow for flow in (*_forwarding(build), *_bypassing(build, bypass))}.values())


def as_policy_rule(number: int, rule: BypassRule) -> PolicyRule:
    """Return an Allow rule that has the same effect, because it precedes all tiers."""
    ingress, host, peer = rule.direction == "ingress", OFPort(HOST.ofport), rule.network
    return PolicyRule(
        f"bypass/{number}",
        PolicyReference("", "", "policyBypassRules", ""),
        Direction.INGRESS if ingress else Direction.EGRESS,
        frozenset[Address]((peer if ingress else host,)),
        frozenset[Address]((host if ingress else peer,)),
        (_service(rule),),
        precedence=Precedence(-1, 0, number),
    )


def _service(rule: BypassRule) -> ServicePort:
    return ServicePort(None if rule.protocol == "ip" else rule.protocol, rule.port or None)


def _forwarding(build: Builder) -> Iterator[Flow]:
    table = t.L2_FORWARDING_CALC
    for source, target in ((HOST, UPLINK), (UPLINK, HOST)):
        output = (r.TARGET_PORT.load(target.ofport), r.OUTPUT.load(r.TO_PORT))
        yield build.flow(table, NORMAL, m.in_port(source.ofport), do=output, goto=build.next(table))


def _bypassing(build: Builder, bypass: Iterable[BypassRule]) -> Iterator[Flow]:
    """Yield flows that let the bypass rules' traffic skip policies, like established connections."""
    for rule in bypass:
        ingress = rule.direction == "ingress"
        tables = TABLES[Direction.INGRESS if ingress else Direction.EGRESS]
        table, priority = tables.entry(build.layout)
        peer = m.nw_src(rule.network) if ingress else m.nw_dst(rule.network)
        for match in service_matches(_service(rule), rule.network.version):
            yield build.flow(table, priority, match, peer, goto=tables.metric)
