"""List the members of one snapshot, known or not, as its policies see them."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from typing import Final

from apis.antrea.externals import ExternalEntity
from apis.controlplane.v1beta2_pb2 import NetworkPolicy
from apis.kubernetes.core import Node, Service
from apis.labels import EVERYTHING, LabelSelector, literal_selector, parse
from apis.multicluster.identities import UNKNOWN_ID, normalized_label
from apis.multicluster.stretched import IdentitySpec
from computation.reachability.ends import Address, End
from computation.reachability.matching import backend_group
from computation.reachability.members import (
    ENTITY,
    NODE,
    OTHER_ADDRESSES,
    OTHER_PODS,
    POD,
    REMOTE_POD,
    SERVICE,
    Member,
)
from computation.reachability.peers import PeerSelector
from computation.reachability.rules import Rule
from computation.reachability.selectors import Backends, SelectorUse, enforced_policies, uses_of
from computation.reachability.snapshot import NAME_LABEL, Snapshot
from computation.reachability.standins import Namespaces, StandInFactory, check_count, required_labels
from computation.reachability.state import Key, State

_UNIDENTIFIED: Final = Member(REMOTE_POD, name="unidentified")


class Zones:
    """Divides addresses at the boundaries of all IP blocks. The addresses of a zone match the same blocks."""

    def __init__(self, rules: Iterable[Rule]) -> None:
        found: dict[int, set[int]] = {4: set(), 6: set()}
        for block in {block for rule in rules for block in rule.blocks}:
            for net in (block.cidr, *block.excepts):
                found[net.version] |= {net.first, net.last + 1}
        self._boundaries = {version: sorted(numbers) for version, numbers in found.items()}

    def of(self, address: Address) -> Address:
        version, number = address
        return Address(version, 1 + bisect_right(self._boundaries[version], number)) if number else address

    def normalize(self, end: End) -> End:
        """Return a value that is equal for endpoints that policies cannot tell apart."""
        return end._replace(addresses=tuple(map(self.of, end.addresses)))


class Inventory:
    """The selectors and members of a snapshot. ``namespaces`` may add to the snapshot's own."""

    def __init__(self, snapshot: Snapshot, namespaces: Namespaces, state: State) -> None:
        self.snapshot = snapshot
        self._graph = snapshot.graph
        self.namespaces = {**namespaces, **snapshot.namespaces}
        self.uses = self._uses()
        self.state = state

    def _uses(self, namespace: str = "") -> set[SelectorUse]:
        return {
            use
            for policy in enforced_policies(self._graph)
            if not namespace or NetworkPolicy.FromString(policy.body).sourceRef.namespace == namespace
            for use in uses_of(self._graph, policy)
        }

    # --- members that are not known ---

    def stand_ins(self, more: Iterable[PeerSelector], namespace: str = "") -> set[Member]:
        """Return the stand-ins for ``more``, and for the selectors of all policies or of one Namespace's."""
        factory = StandInFactory(self.namespaces, self.snapshot.assumed_namespaces)
        found = {member for selector in more for member in factory.create(selector)}
        for selector, selection in {
            (use.selector, use.selection) for use in (self._uses(namespace) if namespace else self.uses)
        }:
            if selector.kind != SERVICE:
                matches = [
                    each for each in selection.label_sets if any(pod.address for pod in each.pods.values())
                ]
                found.update(factory.create(selector, matches))
                check_count(len(found))
        # A rule with a `namespaces` peer has no group at all while it applies in no Namespace.
        for subject in set() if namespace else set(self._graph.subjects(None)):
            selector = PeerSelector(
                POD, parse(subject.pod_selector), subject.namespace, parse(subject.namespace_selector)
            )
            found.update(each for each in factory.create(selector) if each.namespace not in self.namespaces)
        return found

    def in_unknown_namespaces(self) -> Iterator[Member]:
        """Yield stand-ins for the Pod selectors that also match in a Namespace without any labels."""
        yield OTHER_PODS
        for kind, labels, namespace, namespaces in {use.selector for use in self.uses}:
            if kind == POD and not namespace and namespaces.matches({NAME_LABEL: OTHER_PODS.namespace}):
                yield from (OTHER_PODS._replace(labels=each) for each in required_labels(labels))

    def assume_namespaces(self, members: Iterable[Member]) -> bool:
        """Compute the policies for the members' Namespaces too. Return whether any policy has changed."""
        labels = {each.namespace: dict(each.namespace_labels) for each in members if each.namespace}
        changed = self.snapshot.assume_namespaces(labels | self.namespaces)
        if changed:
            self.uses = self._uses()
        return changed

    def remote_pods(self) -> Iterator[Member]:
        """Yield stand-ins for the Pods of other clusters that peers with ``scope: ClusterSet`` select."""
        factory = StandInFactory({}, {})
        for each in self._graph.cluster_set_peers():
            yield _UNIDENTIFIED
            yield from factory.create(
                PeerSelector(
                    REMOTE_POD, each.pods or EVERYTHING, each.namespace, each.namespaces or EVERYTHING
                )
            )

    def identify(self, remote_pods: Sequence[Member]) -> dict[Member, End]:
        """Give each Pod of another cluster a label identity."""
        found = {}
        for number, member in enumerate(remote_pods, 1):
            if not member.name:
                label = normalized_label(dict(member.namespace_labels), dict(member.labels))
                self._graph.cluster_set.set_identity(str(number), IdentitySpec(label, number))
            found[member] = End(addresses=(Address(4, 0),), identity=UNKNOWN_ID if member.name else number)
        self.snapshot.flush()
        return found

    # --- known members ---

    def has_pods(self, selector: PeerSelector) -> bool:
        """Return whether a selector for one Namespace matches a known Pod."""
        return any(map(selector.labels.matches, self._pod_labels.get(selector.namespace, ())))

    @cached_property
    def _pod_labels(self) -> dict[str, list[dict[str, str] | None]]:
        found: dict[str, list[dict[str, str] | None]] = {}
        for (namespace, _), pod in self.snapshot.pods.items():
            found.setdefault(namespace, []).append(pod.metadata.labels)
        return found

    def load_rules(self) -> Iterator[Rule]:
        self.state.load(each.body for each in enforced_policies(self._graph))
        return self.state.all_rules()

    def applied_services(self) -> dict[Member, frozenset[str]]:
        """Return the Services that policies are applied to, with their applied-to groups."""
        return {
            Member(SERVICE, selector.namespace, selector.labels.requirements[0].values[0]): frozenset({group})
            for selector, group, _, _ in self.uses
            if selector.kind == SERVICE
        }

    def backends(self, services: Iterable[Key]) -> Iterator[Backends]:
        """Yield the selectors of those Services that are known and have one."""
        for key in services:
            if (service := self.snapshot.objects.get((Service, *key))) and service.spec.selector:
                labels = literal_selector(LabelSelector(service.spec.selector))
                yield Backends(PeerSelector(POD, labels, key[0], EVERYTHING), backend_group(key))

    def pods_and_addresses(self, unknown: tuple[Address, ...], services: set[Key]) -> dict[Member, End]:
        """Return the Pods and all other addresses, as backends of those of ``services`` that lead to them."""
        backends: dict[str, list[Backends]] = {}
        for each in self.backends(services):
            backends.setdefault(each.selector.namespace, []).append(each)
        selected = {each.group for some in backends.values() for each in some}
        found = {OTHER_ADDRESSES: End(groups=frozenset(map(backend_group, services)) - selected)}
        for key, pod in self.snapshot.pods.items():
            if end := self.state.of(self._graph.pod(*key)):
                own = (
                    each.group
                    for each in backends.get(key[0], ())
                    if each.selector.labels.matches(pod.metadata.labels)
                )
                addresses = end.addresses if pod.status.pod_ips else unknown
                found[Member(POD, *key)] = end._replace(groups=end.groups.union(own), addresses=addresses)
        return found

    def unknown_backends(self, services: set[Key], known: Iterable[End]) -> Iterator[Member]:
        """Yield a stand-in for each of the Services whose selector matches no known Pod."""
        groups = {name for end in known for name in end.groups}
        for each in self.backends(services):
            if each.group not in groups:
                yield from StandInFactory(self.namespaces, {}).create(each.selector)

    def machines(self, unknown: tuple[Address, ...]) -> dict[Member, End]:
        """Return each address of each Node and ExternalEntity."""
        found: dict[Member, End] = {}
        for (kind, namespace, name), value in self.snapshot.objects.items():
            if kind is Node and (node := self.state.of(self._graph.node(name))):
                secondary = self.state.of(self._graph.node(name, secondary=True))
                for end in (secondary._replace(targets=node.targets), node) if secondary else (node,):
                    found |= _by_address(Member(NODE, "", name), end, unknown)
            elif kind is ExternalEntity and (entity := self.state.of(self._graph.entity(namespace, name))):
                targets = entity.targets if value.spec.external_node else frozenset()
                found |= _by_address(
                    Member(ENTITY, namespace, name), entity._replace(targets=targets), unknown
                )
        return found


def _by_address(member: Member, end: End, unknown: tuple[Address, ...]) -> dict[Member, End]:
    found = {member._replace(address=str(each.ip)): end._replace(addresses=(each,)) for each in end.addresses}
    return found or {member: end._replace(addresses=unknown)}
