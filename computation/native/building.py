"""From a `Draft` to the policy's groups and its encoded body, as namespaces and tiers are now.

A rule with a peer in ``namespaces`` (`Near`) is multiplied: the namespaces of those to whom it applies each
get a rule of their own, or each set of them that agrees on some labels does. Such a policy names its
applied-to groups rule by rule, and so does one whose spec leaves them to the rules (Antrea v2.7). Rules that
come from one rule of the spec have its priority; namespaces come in the order of their names.

Everything is in steps: there may be 25,000 namespaces.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator, Mapping
from typing import NamedTuple

from apis.controlplane import wire
from apis.labels import EQUALS, Requirement, Selector
from computation import usage
from computation.groups import AddressGroup, AppliedToGroup
from computation.native.groups import ADDRESSES, TARGETS, NamedGroups
from computation.native.rules import Block, Draft, Named, Other, Rule, Target
from computation.populations import Populations, Selected
from computation.steps import Work


class Built(NamedTuple):
    targets: tuple[AppliedToGroup, ...]
    addresses: tuple[AddressGroup, ...]
    rules: bytes
    applied_to: bytes  # the policy's own list: empty where the rules have one each


class _Place(NamedTuple):
    """A namespace of somebody to whom a rule applies, and who is there."""

    namespace: str
    labels: Mapping[str, str]
    target: Selected


def build(draft: Draft, populations: Populations, groups: NamedGroups) -> Generator[None, None, Built]:
    """Every group that is in the result has to be used at once (computation.usage.assign)."""
    return _Building(draft, populations, groups).run()


class _Building:
    def __init__(self, draft: Draft, populations: Populations, groups: NamedGroups) -> None:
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
            yield from self._groups([place.target for place in places])  # also of those in no rule
        shared = () if per_rule else (yield from self._groups(draft.targets))
        for rule in draft.rules:
            targets = draft.targets or rule.targets
            if not rule.only_near:
                applied_to = (yield from self._groups(targets)) if per_rule else ()
                self._add(rule, (yield from self._names(rule.others)), applied_to)
            if rule.near:
                if not draft.targets:
                    places = yield from self._places(targets)
                yield from self._multiply(rule, places)
        names = sorted(target.name for target in shared)
        applied_to_fields = b"".join(map(wire.applied_to_field, names))
        return Built(tuple(self._targets), tuple(self._addresses), b"".join(self._encoded), applied_to_fields)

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

    def _multiply(self, rule: Rule, places: list[_Place]) -> Iterator[None]:
        own = [near for near in rule.near if not near.labels]
        if own:
            for place in places:
                peers = [Selected(place.namespace, near.pods, entities=near.entities) for near in own]
                names = yield from self._names(peers)
                self._add(rule, names, (yield from self._groups((place.target,))))
                if self._work.done():
                    yield
        for near in rule.near:
            if near.labels:
                for selector, targets in (yield from self._alike(near.labels, places)):
                    names = yield from self._names((Selected("", near.pods, selector, near.entities),))
                    self._add(rule, names, (yield from self._groups(targets)))

    def _alike(
        self, labels: tuple[str, ...], places: list[_Place]
    ) -> Generator[None, None, list[tuple[Selector, list[Selected]]]]:
        """Who is in namespaces that agree on all labels, with the selector of such namespaces."""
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
        """What the targets come to; nothing for a group that is not there, or consists of addresses."""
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
        """The encoded peers of a rule, with their groups."""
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
        """Where those are to whom a rule applies."""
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
        """The namespaces of a target with their labels, by name. Nodes are in none."""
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
