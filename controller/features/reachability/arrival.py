"""Determine the source IP of a Pod's traffic to an external machine, and evaluate that machine's rules.

The source is a Node IP, an Egress IP or the Pod IP. Rules are evaluated for each candidate from
``source_ips``, and the verdict is known only if all results agree.
"""

from __future__ import annotations

import asyncio
import warnings
from collections.abc import Generator
from ipaddress import IPv4Address, IPv6Address
from typing import NamedTuple

from apis.addresses import to_bytes
from apiserver.resources import Object
from client.resources import AGENT_INFOS, EGRESSES
from client.rest import RestClient
from computation.egresses import EgressGroup
from computation.graph import Graph
from computation.pods import Endpoint
from computation.reachability import words
from computation.reachability.ends import Address, End, Traffic
from computation.reachability.explaining import (
    MAY_FIT,
    Direction,
    EvaluatedRule,
    Side,
    evaluate,
    rules_of,
    side,
)
from computation.reachability.rules import INGRESS, Rule, Rules
from controller.features.reachability import source_ips

Arrivals = dict[str, End]  # keyed by description, most likely first
MOST_EGRESSES = 32  # fetched per review; the IPs of any others count as unknown


class Origin(NamedTuple):
    """A source Pod in the connection's IP family, with its Node and the Egresses that select it."""

    pod: End
    node: End
    node_name: str
    egresses: list[str]


def origin(graph: Graph, pod: Endpoint, own: End) -> Generator[None, None, Origin]:
    """Query the graph for the Pod's Node and Egresses."""
    groups = (each.applied_to for each in pod.label_set.selections)
    egresses = sorted(group.name for group in groups if isinstance(group, EgressGroup))
    endpoint = graph.node(pod.node)
    node = (yield from side(endpoint)).end if endpoint is not None else End()
    return Origin(own, node, pod.node, egresses)


async def fetch_egresses(kube: RestClient, names: list[str]) -> dict[str, Object]:
    """Return the Egresses by name, with {} for each that was not read."""
    found: dict[str, Object] = {name: {} for name in names}
    slots = asyncio.Semaphore(8)

    async def fetch(name: str) -> None:
        async with slots:
            found[name] = await source_ips.fetch(kube, EGRESSES.path(), name)

    await asyncio.gather(*map(fetch, names[:MOST_EGRESSES]))
    return found


async def look_up(kube: RestClient, source: Origin, destination: Address) -> Arrivals:
    warnings.warn("look_up is deprecated: use Forwarding.source_addresses", DeprecationWarning, stacklevel=2)
    agent = await source_ips.fetch(kube, AGENT_INFOS.path(), source.node_name)
    egresses = await fetch_egresses(kube, source.egresses)
    return possible(source, source_ips.ways(agent, egresses, _ip(destination)))


def possible(source: Origin, ways: source_ips.PossibleSourceIPs) -> Arrivals:
    own = source.pod.addresses[0]

    def having(ip: source_ips.IPAddress | None) -> End:
        address = own._replace(number=int(ip or 0))
        return (source.node if address in source.node.addresses else End())._replace(addresses=(address,))

    pairs = list(ways.egresses.items())
    pairs[1:1] = [(pairs[0][0], ip) for ip in ways.alternatives]
    found = {f"{ip or 'the IP'} of Egress {name}": having(ip) for name, ip in pairs}
    if ways.masqueraded:
        ips = [_ip(each) for each in source.node.addresses if each.version == own.version]
        ips = [ways.on_link] if ways.on_link else [ip for ip in ips if ip not in ways.gateways]
        for ip in ips or (None,):
            found[f"{ip or 'an address'} of Node {source.node_name}"] = having(ip)
    if ways.untranslated:
        found["its own address"] = source.pod
    return found


def with_owners(graph: Graph, arrivals: Arrivals) -> Generator[None, None, Arrivals]:
    """Query the graph for each source IP's owner: an Egress IP may belong to a Node that rules select."""
    found = dict(arrivals)
    for name, end in arrivals.items():
        if not end.inside and (
            owners := (yield from graph.with_address(to_bytes(str(_ip(end.addresses[0])))))
        ):
            found[name] = (yield from side(owners[0])).end._replace(addresses=end.addresses)
    return found


def _ip(address: Address) -> source_ips.IPAddress:
    return IPv4Address(address.number) if address.version == 4 else IPv6Address(address.number)


def judge(
    arrivals: Arrivals, machine: Side, traffic: Traffic, staged: bool
) -> Generator[None, None, Direction]:
    """Evaluate the machine's ingress rules for each possible source, yielding between steps."""
    rules = yield from rules_of(machine, INGRESS, staged)
    return (yield from compare(rules, arrivals, machine.end, traffic))


def compare(
    rules: Rules, arrivals: Arrivals, subject: End, traffic: Traffic
) -> Generator[None, None, Direction]:
    """Evaluate an endpoint's rules for each address that its peer may have after NAT.

    The verdict is unknown unless all results agree.
    """
    answers: dict[str, Direction] = {}
    for name, end in arrivals.items():
        answers[name] = yield from evaluate(rules, traffic, subject, end)
        yield
    if len({each.allowed for each in answers.values()}) == 1:
        name, first = next(iter(answers.items()))
        peer = arrivals[name]
        if first.allowed is None and not peer.name and not all(each.number for each in peer.addresses):
            return first._replace(depends_on=f"an address that the cluster's objects do not hold: {name}")
        return first
    asked: dict[Rule, str] = {}
    for each in answers.values():
        for rule, answer in each.looks:
            asked[rule] = answer if asked.get(rule, answer) == answer else MAY_FIT
    looks = tuple(EvaluatedRule(rule, asked[rule]) for rule in sorted(asked, key=lambda rule: rule.place))
    cases = ", ".join(f"{words.VERDICTS[each.allowed]} from {name}" for name, each in answers.items())
    return Direction(None, looks, None, (), depends_on=f"the address with which the Pod arrives: {cases}")
