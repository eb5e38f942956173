"""Compare what a Namespace's Pods allow with peers outside it, without knowing any such peer.

A rule's peer is a set of conditions, such as label requirements. A *path* through the rules lists the rules
that a peer must match, and must not match, to get a verdict. A connection may change if one peer could take a
path to "allowed" in one snapshot and a path to "denied" in the other. Conditions count as independent, so the
result can include a peer that cannot exist, but it misses none.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator
from itertools import chain, pairwise, product
from typing import Final, NamedTuple

from apis.kubernetes.core import Service
from apis.naming import group_name, normal_form
from computation.pods import pod_labels
from computation.reachability.comparing import MAY_CLOSE, MAY_OPEN, Key
from computation.reachability.ends import End, Ends, Traffic, numbered
from computation.reachability.explaining import Direction
from computation.reachability.rules import EGRESS, INGRESS, Port, Rule
from computation.reading import PROTOCOLS
from computation.scopes import Selection
from computation.unions import Union
from computation.whatif.ports import LAST_PORT, boundaries
from computation.whatif.report import OUTSIDE, Change, Describe
from computation.whatif.snapshot import NAME_LABEL, Snapshot

Peer = frozenset[Hashable]  # conditions that must all hold
Span = tuple[str, int, int]  # protocol, first port, last port

_ANY: Final[Peer] = frozenset()
_IDENTITY: Final = "the Pod's labels, ports or Services change, and other Namespaces' policies may use them"


class _Path(NamedTuple):
    matched: tuple[frozenset[Peer], ...]  # one peer of each set
    unmatched: frozenset[Peer]
    verdict: Direction


def _possible(*paths: _Path) -> bool:
    """Return whether one peer could match all rules that the paths require, and none that they exclude."""
    unmatched = [peer for path in paths for peer in path.unmatched]
    return all(
        any(not any(other <= peer for other in unmatched) for peer in peers)
        for path in paths
        for peers in path.matched
    )


class _Policies:
    """The rules of one snapshot, for peers outside the Namespace."""

    def __init__(self, snapshot: Snapshot, namespace: str) -> None:
        self._snapshot = snapshot
        self._services = [each for key, each in snapshot.objects.items() if key[:2] == (Service, namespace)]
        self._groups = {
            group.name: list(foreign_peers(group.selection, namespace))
            for policy in snapshot.applied
            for group in policy.addresses
        }

    def end(self, pod: Key, version: int) -> End | None:
        end = self._snapshot.state.end(pod, version)
        return end and End(end.targets, ports=end.ports)

    def identity(self, key: Key) -> object:
        """Return the properties of a Pod that the policies of other Namespaces can refer to."""
        if self._snapshot.end(key) is None:
            return None
        pod = self._snapshot.pods[key]
        labels = pod_labels(pod)
        services = {
            each.metadata.name
            for each in self._services
            if each.spec.selector and each.spec.selector.items() <= labels.items()
        }
        return labels, {(p.name, p.protocol, p.container_port) for p in pod.spec.declared_ports()}, services

    def ports(self, way: str, end: End | None) -> Iterator[Port]:
        if end is not None:
            yield from (Port(each.protocol, each.number) for each in end.ports)
            for rule in chain(*self._snapshot.state.rules(way, end.targets)):
                yield from rule.ports

    def paths(self, way: str, end: End | None, traffic: Traffic, version: int) -> list[_Path]:
        if end is None:
            return []
        rules = self._snapshot.state.rules(way, end.targets)
        isolating = tuple({rule.policy: rule for rule in rules.kubernetes}.values())
        undecided = [_Path((frozenset({_ANY}),), frozenset(), Direction(not isolating, (), None, isolating))]
        decided: list[_Path] = []
        for stage in (rules.first, rules.kubernetes or rules.baseline):
            matches = [(rule, found) for rule in stage if (found := self._peers(rule, end, traffic, version))]
            entering, undecided = undecided, []
            for path in entering:
                for rule, peers in matches:
                    taken = path._replace(matched=(*path.matched, peers))
                    if rule.action == "Pass":
                        undecided.append(taken)
                    else:
                        allowed = rule.action == "Allow" and (not rule.layer7 or traffic.protocol == "TCP")
                        decided.append(taken._replace(verdict=Direction(allowed, (), rule, ())))
                    path = path._replace(unmatched=path.unmatched | peers)
                undecided.append(path)
        return decided + undecided

    def _peers(self, rule: Rule, end: End, traffic: Traffic, version: int) -> frozenset[Peer]:
        """Return the peers for which the rule matches this traffic."""
        selected = [peer for group in rule.groups for peer in self._groups[group]]
        located: list[Peer] = [frozenset({each}) for each in (*rule.names, *rule.services)]
        for block in rule.blocks:
            if block.cidr.version == version:
                located.append(_ANY if block.cidr.is_everything and not block.excepts else frozenset({block}))
        found = set() if rule.ports else {*selected, *located}
        for port in rule.ports:
            peers = selected + located
            if not isinstance(port.port, str):
                matches = numbered(port, traffic)
            elif rule.direction == EGRESS:  # the peer decides which number the name stands for
                peers, matches = selected, None if port.protocol in ("", traffic.protocol) else False
            else:
                own = Ends((end,)).named(port, traffic)
                matches = bool(own.sure) or (None if own.possible else False)
            if matches is not False:
                found.update(peer if matches else peer | {port} for peer in peers)
        return frozenset(found)


def foreign_peers(selection: Selection, namespace: str) -> Iterator[Peer]:
    """Yield the label conditions that a peer must meet, for each selector that can match outside the
    Namespace.
    """
    if isinstance(selection, Union):
        for part in selection.parts:
            yield from foreign_peers(part, namespace)
        return
    scope, pods = selection.scope, selection.pod_selector
    home = scope.namespace.name if scope.namespace is not None else ""
    namespaces = scope.selector if scope.key is not None else None
    if selection.name != group_name(normal_form(home, pods, namespaces)):  # Nodes or external entities
        yield frozenset({selection.name})
        return
    conditions: set[Hashable] = {"Pod"}
    if home:
        conditions.add(("Namespace", NAME_LABEL, (home,)))
    for kind, selector in (("Namespace", namespaces), ("Pod", pods)):
        for each in selector.requirements if selector is not None else ():
            conditions.add((kind, each.key, each.positive_values or each))
    if ("Namespace", NAME_LABEL, (namespace,)) not in conditions:
        yield frozenset(conditions)


def changes(before: Snapshot, after: Snapshot, namespace: str, describe: Describe) -> list[Change]:
    """Return the connections with peers outside the Namespace that may open or close."""
    old, new = _Policies(before, namespace), _Policies(after, namespace)
    classes: dict[tuple[End | None, End | None, bool, int], list[str]] = {}
    for key, version in product(sorted(before.pods.keys() | after.pods.keys()), (4, 6)):
        ends = old.end(key, version), new.end(key, version)
        if any(ends):
            relabeled = old.identity(key) != new.identity(key)
            classes.setdefault((*ends, relabeled, version), []).append("/".join(key))
    found: dict[tuple[str, str, str, str], dict[int, list[str]]] = {}
    for ((old_end, new_end, relabeled, version), pods), way in product(classes.items(), (INGRESS, EGRESS)):
        spans = _spans(chain(old.ports(way, old_end), new.ports(way, new_end)))
        affected: dict[tuple[str, str], list[Span]] = {}
        for span in spans:
            traffic = Traffic(*span[:2])
            paths = old.paths(way, old_end, traffic, version), new.paths(way, new_end, traffic, version)
            for outcome in _outcomes(*paths, relabeled, describe):
                affected.setdefault(outcome, []).append(span)
        for (change, why), some in affected.items():
            ranges = "any port" if some == spans else _ranges(some)
            found.setdefault((change, way, ranges, why), {}).setdefault(version, []).extend(pods)
    return [_change(*key, pods) for key, pods in sorted(found.items())]


def _outcomes(
    old: list[_Path], new: list[_Path], relabeled: bool, describe: Describe
) -> Iterator[tuple[str, str]]:
    """Yield "may open" and "may close", each with a reason, if a peer's verdict could change that way."""
    if old == new and not relabeled:
        return
    for change, allowing, denying in ((MAY_OPEN, new, old), (MAY_CLOSE, old, new)):
        allowed = [path for path in allowing if path.verdict.allowed and _possible(path)]
        denied = (path for path in denying if not path.verdict.allowed)
        witness = next((path for path in denied if any(_possible(path, each) for each in allowed)), None)
        if witness is not None:
            why = describe(witness.verdict, "the Pod")
            yield change, why if change == MAY_CLOSE else f"until now {why}"
        elif allowed and relabeled:
            yield change, _IDENTITY if denying else f"the Pod {'is new' if new else 'leaves the Pod network'}"


def _spans(ports: Iterable[Port]) -> list[Span]:
    starts = boundaries(ports)
    found = []
    for protocol in sorted(PROTOCOLS):
        numbers = sorted(each.port for each in starts if each.protocol == protocol and each.port)
        found += [(protocol, first, beyond - 1) for first, beyond in pairwise([*numbers, LAST_PORT + 1])]
    return [*found, ("ICMP", 1, LAST_PORT)]


def _ranges(spans: list[Span]) -> str:
    merged: list[Span] = []
    for protocol, first, last in spans:
        if merged and merged[-1][::2] == (protocol, first - 1):
            first = merged.pop()[1]
        merged.append((protocol, first, last))
    texts = (f"{name} {first}" if first == last else f"{name} {first}-{last}" for name, first, last in merged)
    return ", ".join(text.removesuffix(f" 1-{LAST_PORT}") for text in texts)


def _change(change: str, way: str, ranges: str, reason: str, by_version: dict[int, list[str]]) -> Change:
    pods = sorted(set(chain(*by_version.values())))
    return Change(
        change=change,
        sources=pods if way == EGRESS else [OUTSIDE],
        destinations=[OUTSIDE] if way == EGRESS else pods,
        port_ranges=ranges,
        ip_families=[f"IPv{version}" for version in sorted(by_version)],
        connections=len(pods),
        reason=reason,
    )
