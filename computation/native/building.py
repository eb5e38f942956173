"""Build a policy's groups and encoded body from its `Draft` and the current Namespaces and groups.

A rule with a ``namespaces`` peer is expanded into one rule for each target Namespace, or for each
set of Namespaces with equal values for some labels. Such a policy lists its applied-to groups per rule, as
does one with per-rule appliedTo (Antrea v2.7). Expanded rules keep the original's priority, and are sorted by
Namespace. The work is done in steps, because there may be 25,000 Namespaces.

A peer with ``scope: ClusterSet`` adds up to two rules of the same priority: one for the selected label
identities, and one that drops unknown identities. They are separate because released agents skip any rule
that has label identities.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator, Mapping
from typing import NamedTuple

from apis.controlplane import wire
from apis.labels import EQUALS, Requirement, Selector
from computation import usage
from computation.groups import AddressGroup, AppliedToGroup
from computation.native.groups import ADDRESSES, TARGETS, NamedGroups
from computation.native.identities import ClusterSet
from computation.native.rules import Block, Draft, Named, Other, Rule, Target
from computation.populations import Populations, Selected
from computation.steps import Work


class Built(NamedTuple):
    targets: tuple[AppliedToGroup, ...]
    addresses: tuple[AddressGroup, ...]
    rules: bytes
    applied_to: bytes  # policy-level appliedTo; empty if it is set per rule
    stretched: frozenset[Selected] = frozenset()  # the selectors of label identities
    drops_unknown: bool = False  # whether a rule drops unknown label identities


class _Place(NamedTuple):
    """A Namespace in which a rule applies, with its labels and the rule's targets there."""

    namespace: str
    labels: Mapping[str, str]
    target: Selected


def build(
    draft: Draft, populations: Populations, groups: NamedGroups, cluster_set: ClusterSet | None = None
) -> Generator[None, None, Built]:
    """Resolve a parsed policy's selectors to groups and encode its rules, yielding periodically.

    The caller must pass the resulting groups to computation.usage.assign at once.
    """
    return _Building(draft, populations, groups, cluster_set or ClusterSet()).run()


class _Building:
    def __init__(
        self, draft: Draft, populations: Populations, groups: NamedGroups, cluster_set: ClusterSet
    ) -> None:
        self._cluster_set = cluster_set
        self._stretched: set[Selected] = set()
        self._drops_unknown = False
        self._draft = draft
        self._populations = populations
        self._named = groups
        self._targets: dict[AppliedToGroup, None] = {}
        self._addresses: dict[AddressGroup, None] = {}
        self._encoded: list[bytes] = []
        self._work = Work()

    def run(self) -> Generator[None, None, Built]:
        draft = self._draft
        has_near = draft.has_near
        per_rule = not draft.targets or has_near
        places: list[_Place] = []
        if has_near:
            places = yield from self._places(draft.targets)
            yield from self._groups([place.target for place in places])  # even if no rule uses them
        shared = () if per_rule else (yield from self._groups(draft.targets))
        for rule in draft.rules:
            targets = draft.targets or rule.targets
            if not rule.only_near:
                applied_to = (yield from self._groups(targets)) if per_rule else ()
                self._add(rule, (yield from self._names(rule.others)), applied_to)
                if rule.stretched:
                    yield from self._stretch(rule, rule.stretched, applied_to)
            if rule.near:
                if not draft.targets:
                    places = yield from self._places(targets)
                yield from self._multiply(rule, places)
        names = sorted(target.name for target in shared)
        applied_to_fields = b"".join(map(wire.applied_to_field, names))
        return Built(
            tuple(self._targets),
            tuple(self._addresses),
            b"".join(self._encoded),
            applied_to_fields,
            frozenset(self._stretched),
            self._drops_unknown,
        )

    # --- rules ---

    def _add(self, rule: Rule, peers: bytes, applied_to: Iterable[AppliedToGroup]) -> None:
        details = wire.rule_details(
            [target.name for target in applied_to], rule.name, rule.layer7, rule.log_label
        )
        self._encoded.append(
            wire.rule_field(
                rule.direction,
                peers + rule.names,
                rule.services,
                rule.priority,
                rule.action,
                rule.logging,
                details,
            )
        )

    def _stretch(
        self, rule: Rule, peers: Iterable[Selected], applied_to: tuple[AppliedToGroup, ...]
    ) -> Iterator[None]:
        """Add the rules for traffic from other clusters."""
        ids: set[int] = set()
        for peer in peers:
            self._stretched.add(peer)
            ids |= yield from self._cluster_set.select(peer, self._work)
        rule = rule._replace(names=b"")
        if ids:
            self._add(rule, wire.label_identity_fields(sorted(ids)), applied_to)
        # Skipping a plain Allow rule cannot allow more. Drop rather than Reject lets the client retransmit.
        if rule.action != "Allow" or rule.layer7:
            self._drops_unknown = True
            self._add(rule._replace(action="Drop", layer7=()), self._cluster_set.unknown_peer, applied_to)

    def _multiply(self, rule: Rule, places: list[_Place]) -> Iterator[None]:
        own = [near for near in rule.near if not near.labels]
        if own:
            for place in places:
                peers = [Selected(place.namespace, near.pods, entities=near.entities) for near in own]
                names = yield from self._names(peers)
                applied_to = yield from self._groups((place.target,))
                self._add(rule, names, applied_to)
                if stretched := [peer for peer, near in zip(peers, own, strict=True) if near.stretched]:
                    yield from self._stretch(rule, stretched, applied_to)
                if self._work.done():
                    yield
        for near in rule.near:
            if near.labels:
                for selector, targets in (yield from self._alike(near.labels, places)):
                    peers = [Selected("", near.pods, selector, near.entities)]
                    names = yield from self._names(peers)
                    applied_to = yield from self._groups(targets)
                    self._add(rule, names, applied_to)
                    if near.stretched:
                        yield from self._stretch(rule, peers, applied_to)

    def _alike(
        self, labels: tuple[str, ...], places: list[_Place]
    ) -> Generator[None, None, list[tuple[Selector, list[Selected]]]]:
        """Group appliedTo entries for a sameLabels peer, by their Namespaces' values for ``labels``.

        Each group comes with a selector for the Namespaces that have those values.
        """
        found: dict[tuple[str, ...], list[Selected]] = {}
        for place in places:
            if all(label in place.labels for label in labels):
                found.setdefault(tuple([place.labels[label] for label in labels]), []).append(place.target)
            if self._work.done():
                yield
        return [
            (Selector([Requirement(*pair) for pair in _equal(labels, values)]), targets)
            for values, targets in found.items()
        ]

    # --- groups ---

    def _groups(self, targets: Iterable[Target]) -> Generator[None, None, tuple[AppliedToGroup, ...]]:
        """Return the targets' applied-to groups, skipping groups that are missing or hold only IP blocks."""
        found: dict[AppliedToGroup, None] = {}
        for target in targets:
            if isinstance(target, Named):
                union = yield from self._named.union(target.key, TARGETS)
                if union is not None:
                    found[usage.applied_to_of(union)] = None
            else:
                found[usage.applied_to_of(self._populations.selection(target))] = None
        self._targets.update(found)
        return tuple(found)

    def _names(self, others: Iterable[Other]) -> Generator[None, None, bytes]:
        """Return a rule's encoded peers, and record the address groups that they use."""
        groups: dict[AddressGroup, None] = {}
        blocks: list[bytes] = []
        for other in others:
            if isinstance(other, Block):
                blocks.append(other.encoded)
            elif isinstance(other, Named):
                blocks += self._named.blocks(other.key)
                union = yield from self._named.union(other.key, ADDRESSES)
                if union is not None:
                    groups[usage.addresses_of(union)] = None
            else:
                groups[usage.addresses_of(self._populations.selection(other))] = None
        self._addresses.update(groups)
        return wire.peer([group.name for group in groups], blocks)

    def _places(self, targets: Iterable[Target]) -> Generator[None, None, list[_Place]]:
        """Expand appliedTo entries into one entry for each Namespace that they select."""
        found: list[_Place] = []
        for target in targets:
            selected = self._named.selected(target.key, TARGETS) if isinstance(target, Named) else (target,)
            for each in selected:
                for name, labels in (yield from self._namespaces(each)):
                    found.append(_Place(name, labels, each._replace(namespace=name, namespaces=None)))
                    if self._work.done():
                        yield
        return found

    def _namespaces(self, target: Selected) -> Generator[None, None, list[tuple[str, Mapping[str, str]]]]:
        """Return the target's Namespaces with their labels, sorted by name. Nodes have none."""
        known = self._populations.pods.namespaces
        if target.nodes is not None:
            return []
        if target.namespace:
            place = known.get(target.namespace)
            return [(target.namespace, (place.labels if place is not None else None) or {})]
        found = []
        for namespace in known.values():
            labels = namespace.labels
            if labels is not None and (target.namespaces is None or target.namespaces.matches(labels)):
                found.append((namespace.name, labels))
            if self._work.done():
                yield
        found.sort(key=_name)
        return found


def _name(place: tuple[str, Mapping[str, str]]) -> str:
    return place[0]


def _equal(labels: tuple[str, ...], values: tuple[str, ...]) -> Iterator[tuple[str, str, tuple[str]]]:
    for label, value in zip(labels, values, strict=True):
        yield label, EQUALS, (value,)
