"""With which address a Pod arrives at a machine outside of the cluster, and what the machine says to it.

That is its Node's address, an Egress IP, or its own. The rules are asked about each that ``leaving`` cannot
rule out, and there is a verdict where all agree.
"""

from __future__ import annotations

import asyncio
from collections.abc import Generator
from ipaddress import IPv4Address, IPv6Address
from typing import NamedTuple

from apis.addresses import to_bytes
from client.resources import AGENT_INFOS, EGRESSES
from client.rest import RestClient
from computation.egresses import EgressGroup
from computation.graph import Graph
from computation.pods import Endpoint
from computation.reachability import words
from computation.reachability.ends import Address, End, Traffic
from computation.reachability.explaining import MAY_FIT, Direction, Look, Side, direction, rules_of, side
from computation.reachability.rules import INGRESS, Rule
from controller.reachability import leaving

Arrivals = dict[str, End]  # by their names in a sentence, the likeliest first
MOST_EGRESSES = 8  # that are fetched for one question; the addresses of further ones are not known


class Origin(NamedTuple):
    """A Pod, with its address of the connection's family, and what stands between it and the outside."""

    pod: End
    node: End
    node_name: str
    egresses: list[str]


def origin(graph: Graph, pod: Endpoint, own: End) -> Generator[None, None, Origin]:
    """A question to the graph."""
    groups = (each.applied_to for each in pod.label_set.selections)
    egresses = sorted(group.name for group in groups if isinstance(group, EgressGroup))
    endpoint = graph.node(pod.node)
    node = (yield from side(endpoint)).end if endpoint is not None else End()
    return Origin(own, node, pod.node, egresses)


async def look_up(kube: RestClient, source: Origin, destination: Address) -> Arrivals:
    agent, *fetched = await asyncio.gather(
        leaving.fetch(kube, AGENT_INFOS.path(), source.node_name),
        *(leaving.fetch(kube, EGRESSES.path(), name) for name in source.egresses[:MOST_EGRESSES]),
    )
    egresses = {name: fetched[at] if at < len(fetched) else {} for at, name in enumerate(source.egresses)}
    return possible(source, leaving.ways(agent, egresses, _ip(destination)))


def possible(source: Origin, ways: leaving.Ways) -> Arrivals:
    own = source.pod.addresses[0]

    def having(ip: leaving.IPAddress | None) -> End:
        address = own._replace(number=int(ip or 0))
        return (source.node if address in source.node.addresses else End())._replace(addresses=(address,))

    found = {f"{ip or 'the IP'} of Egress {name}": having(ip) for name, ip in ways.egresses.items()}
    if ways.masqueraded:
        ips = [_ip(each) for each in source.node.addresses if each.version == own.version]
        ips = [ways.on_link] if ways.on_link else [ip for ip in ips if ip not in ways.gateways]
        for ip in ips or (None,):
            found[f"{ip or 'an address'} of Node {source.node_name}"] = having(ip)
    if ways.untranslated:
        found["its own address"] = source.pod
    return found


def with_owners(graph: Graph, arrivals: Arrivals) -> Generator[None, None, Arrivals]:
    """A question to the graph. An Egress IP may be another Node's own, which rules select by its labels."""
    found = dict(arrivals)
    for name, end in arrivals.items():
        if not end.inside and (
            owners := (yield from graph.with_address(to_bytes(str(_ip(end.addresses[0])))))
        ):
            found[name] = (yield from side(owners[0])).end._replace(addresses=end.addresses)
    return found


def _ip(address: Address) -> leaving.IPAddress:
    return IPv4Address(address.number) if address.version == 4 else IPv6Address(address.number)


def judge(
    arrivals: Arrivals, machine: Side, traffic: Traffic, staged: bool
) -> Generator[None, None, Direction]:
    """In steps."""
    rules = yield from rules_of(machine, INGRESS, staged)
    answers: dict[str, Direction] = {}
    for name, end in arrivals.items():
        answers[name] = direction(rules, traffic, machine.end, end)
        yield
    if len({each.allowed for each in answers.values()}) == 1:
        return next(iter(answers.values()))
    asked: dict[Rule, str] = {}
    for each in answers.values():
        for rule, answer in each.looks:
            asked[rule] = answer if asked.get(rule, answer) == answer else MAY_FIT
    looks = tuple(Look(rule, asked[rule]) for rule in sorted(asked, key=lambda rule: rule.place))
    cases = ", ".join(f"{words.VERDICTS[each.allowed]} from {name}" for name, each in answers.items())
    return Direction(None, looks, None, (), depends_on=f"the address with which the Pod arrives: {cases}")
