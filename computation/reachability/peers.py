"""Recover the selectors behind address groups, and describe a rule's peers and ports in words."""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator, Mapping
from ipaddress import IPv4Address, IPv6Address
from itertools import islice
from typing import Final, NamedTuple

from apis.labels import EVERYTHING, Selector
from apis.multicluster.identities import UNKNOWN_ID
from apis.naming import SERVICE_ACCOUNT_LABEL
from computation.graph import Graph
from computation.pods import Endpoint
from computation.reachability.rules import Net, Port, Rule
from computation.scopes import Selection
from computation.steps import Work
from computation.unions import Union

MAX_LISTED: Final = 5  # items of a list in a sentence
MAX_TEXT: Final = 200  # characters of a selector


class PeerSelector(NamedTuple):
    """Selects endpoints of a kind in ``namespace``, or else in the Namespaces that ``namespaces`` matches."""

    kind: str
    labels: Selector
    namespace: str
    namespaces: Selector

    def __str__(self) -> str:
        plural = "ExternalEntities" if self.kind == "ExternalEntity" else f"{self.kind}s"
        text = f"all {plural}" if self.labels.is_everything else f"{plural} with {label_text(self.labels)}"
        if self.kind == "Node":
            return text
        if self.namespace:
            return f"{text} in Namespace {self.namespace}"
        if self.namespaces.is_everything:
            return f"{text} in any Namespace"
        return f"{text} in Namespaces with {label_text(self.namespaces)}"


class PeerGroup(NamedTuple):
    text: str
    selectors: tuple[PeerSelector, ...]


def peer_groups(
    graph: Graph, subject: Endpoint, expand_groups: bool = True
) -> Generator[None, None, dict[str, PeerGroup]]:
    """Query the graph for the address groups of the subject's policies, by name.

    Without ``expand_groups`` a Group is only named, since its selector may be a copy of any Service's.
    """
    found: dict[str, PeerGroup] = {}
    work = Work()
    for selection in subject.label_set.selections:
        for policy in selection.applied_to.policies if selection.applied_to else ():
            for group in policy.addresses:
                if group.name not in found:
                    found[group.name] = _group(graph, group.selection, expand_groups)
                if work.done():
                    yield
            if work.done():
                yield
    return found


def _group(graph: Graph, selection: Selection, expand: bool) -> PeerGroup:
    if not isinstance(selection, Union):
        selector = selector_of(graph, selection)
        return PeerGroup(str(selector), (selector,))
    name = f"{'Group' if '/' in selection.name else 'ClusterGroup'} {selection.name}"
    parts = tuple(selector_of(graph, part) for part in islice(selection.parts, MAX_LISTED + 1) if expand)
    return PeerGroup(f"{name} ({listed(map(str, parts))})" if parts else name, parts)


def selector_of(graph: Graph, selection: Selection) -> PeerSelector:
    scope = selection.scope
    return PeerSelector(
        graph.selected_kind(selection),
        selection.pod_selector or EVERYTHING,
        scope.namespace.name if scope.namespace else "",
        scope.selector or EVERYTHING,
    )


def label_text(value: object) -> str:
    text = str(value)
    shortened = text[:MAX_TEXT] + "…" if len(text) > MAX_TEXT else text
    return shortened.replace(SERVICE_ACCOUNT_LABEL, "serviceAccount")


def listed(items: Iterable[str], separator: str = " or ") -> str:
    first = list(islice(items, MAX_LISTED + 1))
    return separator.join([*first[:MAX_LISTED], "others"] if len(first) > MAX_LISTED else first)


def describe(rule: Rule, groups: Mapping[str, PeerGroup]) -> str:
    """Return the peers and ports that a rule matches."""
    ports = listed(map(_port, rule.ports)) or "any port"
    return f"{listed(_peers(rule, groups)) or 'no peer'} on {ports}"


def _peers(rule: Rule, groups: Mapping[str, PeerGroup]) -> Iterator[str]:
    if {each.cidr.version for each in rule.blocks if each.cidr.is_everything and not each.excepts} == {4, 6}:
        yield "any address"
        return
    for name in rule.groups:
        yield groups[name].text if name in groups else f"the address group {name}"
    for cidr, excepts in rule.blocks:
        yield _cidr(cidr) + (f" (except {listed(map(_cidr, excepts), ', ')})" if excepts else "")
    if UNKNOWN_ID in rule.identities:
        yield "sources in other clusters without a known label identity"
    elif rule.identities:
        yield "the selected Pods of other clusters"
    yield from rule.names
    yield from (f"Service {namespace}/{name}" for namespace, name in rule.services)


def _cidr(net: Net) -> str:
    first = IPv4Address(net.first) if net.version == 4 else IPv6Address(net.first)
    return f"{first}/{first.max_prefixlen - (net.last - net.first).bit_length()}"


def _port(port: Port) -> str:
    if isinstance(port.port, str):
        text = f"the {port.protocol + ' ' if port.protocol else ''}port named {port.port}"
    elif port.port is None:
        text = f"some {port.protocol} messages" if port.narrowed else port.protocol
    else:
        text = f"{port.protocol} {port.port}" + (f"-{port.end_port}" if port.end_port else "")
    return text + (" from source ports {}-{}".format(*port.source_ports) if port.source_ports else "")
