"""With which address a Pod arrives at a machine outside of the cluster, and what the machine says to it.

That is its Node's address, an Egress IP, or its own. The Node's routes and its agent's ``noSNAT`` choose, and
the controller knows neither: so the rules are asked about each, and there is a verdict where all agree.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Generator

from computation.egresses import EgressGroup
from computation.graph import Graph
from computation.pods import Endpoint
from computation.reachability import words
from computation.reachability.ends import End, Traffic
from computation.reachability.explaining import MAY_FIT, Direction, Look, Side, direction, rules_of, side
from computation.reachability.rules import INGRESS, Rule

Arrivals = dict[str, End]  # by their names in a sentence, the likeliest first


def possible(graph: Graph, pod: Endpoint, own: End) -> Generator[None, None, Arrivals]:
    """A question to the graph. ``own`` is the Pod, with its address of the connection's family."""
    family = own.addresses[0].version
    unknown = End(addresses=(own.addresses[0]._replace(number=0),))
    groups = (each.applied_to for each in pod.label_set.selections)
    egresses = sorted(group.name for group in groups if isinstance(group, EgressGroup))
    found = {f"the IP of Egress {name}": unknown for name in egresses}
    endpoint = graph.node(pod.node)
    node = (yield from side(endpoint)).end if endpoint is not None else unknown
    addresses = [each for each in node.addresses if each.version == family]
    addresses.sort(key=lambda each: -(each.number ^ own.addresses[0].number))  # the Pod's gateway comes last
    for address in addresses or unknown.addresses:
        text = ipaddress.ip_address(address.number) if address.number else "an address"
        found[f"{text} of Node {pod.node}"] = node._replace(addresses=(address,))
    return found | {"its own address (only with noSNAT)": own}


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
