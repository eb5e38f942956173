"""Build the models of one or several snapshots, with the same classes in each."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from apis.labels import EVERYTHING
from computation.pods import pod_labels
from computation.reachability.ends import Address, End
from computation.reachability.inventory import Inventory, Zones
from computation.reachability.labelmatching import LabelMatcher
from computation.reachability.members import (
    ENTITY,
    NODE,
    OTHER_NAMESPACE,
    OTHER_PODS,
    POD,
    Member,
)
from computation.reachability.model import Model
from computation.reachability.peers import PeerSelector
from computation.reachability.rules import Net, Rule
from computation.reachability.snapshot import Snapshot, declared_ports
from computation.reachability.standins import merge_namespace_labels
from computation.reachability.state import Key, State

ABSENT: Final = End(addresses=())  # a member that exists only in another snapshot
_FOREIGN: Final = (OTHER_PODS, Member(ENTITY, OTHER_NAMESPACE), Member(NODE))


class Options(NamedTuple):
    """How to model what the snapshots do not show.

    ``stand_ins`` are more selectors to create stand-ins for. With ``any_labels``, stand-ins may have labels
    besides the required ones, and so may Namespaces without a manifest. With ``ipv6``, Pods of manifests have
    IPv6 addresses even if no rule names any.

    With ``namespace``, the snapshots hold only that Namespace. One Pod, one Node and one ExternalEntity, each
    with any labels and no policies, then stand for everything else.
    """

    stand_ins: Sequence[PeerSelector] = ()
    any_labels: bool = False
    ipv6: bool = False
    namespace: str = ""
    unknown_namespaces: bool = False  # whether a cluster may have more Namespaces, as manifests always may


class Hints(NamedTuple):
    """What is known about the Pods that manifests do not show.

    ``backends`` get stand-ins only if they match no known Pod. Each Namespace in ``unseen`` has further Pods;
    "" means all. With ``open_labels``, these Pods and Namespaces without a manifest may have any labels.
    """

    backends: Sequence[PeerSelector] = ()
    unseen: frozenset[str] = frozenset()
    open_labels: bool = False
    pod_ranges: tuple[Net, ...] = ()  # which contain the addresses that Pods do not have yet

    def is_unseen(self, member: Member) -> bool:
        """Return whether a member stands for the further Pods of its Namespace."""
        bare = member.kind == POD and not (member.name or member.labels) and member != OTHER_PODS
        return bare and not self.unseen.isdisjoint(("", member.namespace))


DEFAULTS: Final = Options()
NO_HINTS: Final = Hints()


def build(snapshots: Sequence[Snapshot], options: Options = DEFAULTS, hints: Hints = NO_HINTS) -> list[Model]:
    """Return a model of each snapshot. Raises TooComplex."""
    namespaces = {name: labels for each in snapshots for name, labels in each.namespaces.items()}
    decoded: dict[bytes, list[Rule]] = {}
    inventories = [Inventory(each, namespaces, State(each.graph, decoded)) for each in snapshots]
    versions = frozenset[int]().union(*(each.ip_versions for each in snapshots))
    stand_ins = _stand_ins(inventories, options, hints, from_manifests=not versions)
    remote_pods = sorted({member for each in inventories for member in each.remote_pods()})
    ends = [each.identify(remote_pods) for each in inventories]
    rules = [rule for each in inventories for rule in each.load_rules()]
    if not versions:
        versions = frozenset({4, 6} if options.ipv6 or any(map(_names_ipv6, rules)) else {4})
    unknown = tuple(Address(version, 0) for version in sorted(versions))
    services = {service for rule in rules for service in rule.services}
    applied = [each.applied_services() for each in inventories]
    for inventory, found, targets in zip(inventories, ends, applied, strict=True):
        found |= inventory.pods_and_addresses(unknown, services) | inventory.machines(unknown)
        for member in set[Member]().union(*applied):
            found[member] = End(targets.get(member, frozenset()), addresses=unknown)
        backends = inventory.unknown_backends(services, found.values())
        stand_ins.update(each for each in backends if options.namespace in ("", each.namespace))
    for inventory, found in zip(inventories, ends, strict=True):
        found |= _matched_by_labels(inventory, found, stand_ins, services, unknown, options, hints)
        for member, end in found.items() if hints.pod_ranges else ():
            found[member] = end.within(hints.pod_ranges) if member.kind == POD else end
    # What-if lists declared ports and peers outside the Namespace separately, so they divide classes too.
    tags = {
        member: tuple(declared_ports(pod) for each in snapshots if (pod := each.pods.get(member[1:3])))
        if member.is_known_pod
        else member.namespace == options.namespace
        for member in set[Member]().union(*ends)
    }
    return classify([each.state for each in inventories], ends, tags)


def classify(
    states: Sequence[State], ends: Sequence[Mapping[Member, End]], tags: Mapping[Member, object]
) -> list[Model]:
    """Return a model of each state. Members share a class if they have the same tag and no state differs."""
    zones = Zones(rule for state in states for rule in state.all_rules())
    found: dict[object, list[Member]] = {}
    for member in sorted(set[Member]().union(*ends), key=lambda each: (not each.is_known_pod, each)):
        alike = [zones.normalize(each.get(member, ABSENT)) for each in ends]
        found.setdefault((member.kind, bool(member.name), tags.get(member), *alike), []).append(member)
    classes = list(found.values())
    return [
        Model(classes, [each.get(members[0], ABSENT) for members in classes], state)
        for state, each in zip(states, ends, strict=True)
    ]


def _names_ipv6(rule: Rule) -> bool:
    """Return whether a rule has an IPv6 block, other than as half of "any address"."""
    anywhere = {block.cidr.version for block in rule.blocks if block.cidr.is_everything and not block.excepts}
    return len(anywhere) < 2 and any(block.cidr.version == 6 for block in rule.blocks)


def _stand_ins(
    inventories: Sequence[Inventory], options: Options, hints: Hints, from_manifests: bool
) -> set[Member]:
    more = [*options.stand_ins, *(PeerSelector(POD, EVERYTHING, each, EVERYTHING) for each in hints.unseen)]
    more += (each for each in hints.backends if not all(one.has_pods(each) for one in inventories))

    def needed() -> set[Member]:
        found = (each.stand_ins(more, options.namespace) for each in inventories)
        return merge_namespace_labels(set[Member]().union(*found))

    found = needed()
    if options.namespace:
        return {each for each in found if each.namespace == options.namespace} | set(_FOREIGN)
    if from_manifests or options.unknown_namespaces:  # a repository never shows the whole cluster
        found.update(*(each.in_unknown_namespaces() for each in inventories))
    # A `namespaces` peer becomes one rule for each Namespace, so new Namespaces can bring new selectors.
    while sum(each.assume_namespaces(found) for each in inventories):
        known, found = found, merge_namespace_labels(found | needed())
        if found == known:
            break
    return found


def _matched_by_labels(
    inventory: Inventory,
    known: Mapping[Member, End],
    stand_ins: set[Member],
    services: set[Key],
    addresses: tuple[Address, ...],
    options: Options,
    hints: Hints,
) -> dict[Member, End]:
    """Return the stand-ins and, with ``any_labels``, the Pods of Namespaces whose labels are not known."""
    namespaces = {
        name: each for name, each in inventory.namespaces.items() if options.namespace in ("", name)
    }
    undefined = set(inventory.snapshot.undefined_namespaces)
    matcher = LabelMatcher([*inventory.uses, *inventory.backends(services)], namespaces, undefined)
    found = {}
    for member in stand_ins:
        foreign = bool(options.namespace) and member in _FOREIGN
        more = foreign or (options.any_labels and member != OTHER_PODS)
        more |= hints.open_labels and hints.is_unseen(member)
        end = End(addresses=addresses, inside=True, unknown_ports=member.kind != NODE)
        end = matcher.with_groups(
            end, member, more, more or (hints.open_labels and member.namespace in undefined)
        )
        found[member] = end._replace(targets=frozenset(), possible_targets=()) if foreign else end
    open_namespaces = (options.any_labels or hints.open_labels) and matcher.uses_namespace_labels
    for member, end in known.items() if open_namespaces else ():
        if member.is_known_pod and member.namespace in undefined:
            labels = tuple(pod_labels(inventory.snapshot.pods[member[1:3]]).items())
            found[member] = matcher.with_groups(end, member._replace(labels=labels), False, True)
    return found
