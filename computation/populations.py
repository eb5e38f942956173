"""All possible group members: Pods, ExternalEntities, Nodes and Services.

Each kind is its own population, so a selector is matched only against its kind. ExternalEntities share the
Pods' Namespaces, and Nodes have none. Services are in computation.applied_services.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from apis.antrea.externals import ExternalEntity
from apis.controlplane import wire
from apis.controlplane.v1beta2_pb2 import AddressGroup as AddressGroupMessage
from apis.kubernetes.core import Node
from apis.labels import EVERYTHING, Selector
from apis.naming import normal_form
from computation import backlog, steps
from computation.applied_services import AppliedServices
from computation.flushing import Pending
from computation.groups import AddressGroup, AppliedToGroup
from computation.namespaces import LabelSet, Namespace
from computation.nonpod_members import entity_members, labels_key, node_members, secondary_node_member
from computation.pods import Endpoint
from computation.population import Population
from computation.scopes import Selection
from computation.steps import Work
from computation.unions import Union, Unions

_NO_NAMESPACE: Final = ""
# A Node's secondary addresses are a member of their own in this pseudo-namespace, so that a selection can
# include or omit them. Antrea's nodeSelector omits them; `nodes` of policy.networking.k8s.io includes them.
_SECONDARY: Final = "secondary addresses"


class Selected(NamedTuple):
    """The selectors of one peer or target; None means unset. Without ``namespace`` and ``namespaces`` they
    select in all Namespaces. At most one of ``pods``, ``entities``, ``nodes`` and ``service`` is set.
    """

    namespace: str = ""
    pods: Selector | None = None
    namespaces: Selector | None = None
    entities: Selector | None = None
    nodes: Selector | None = None
    service: str = ""
    all_addresses: bool = False  # with ``nodes``: include their secondary addresses


def _entities(namespace: str, selector: Selector | None, namespaces: Selector | None) -> str:
    return normal_form(namespace, None, namespaces, selector)


def _nodes(namespace: str, selector: Selector | None, namespaces: Selector | None) -> str:
    return normal_form(namespace_selector=namespaces, node_selector=selector)


class Populations:
    def __init__(self, pending: Pending) -> None:
        self.pods = Population(pending, normal_form, steps.STEP)
        self._entities = Population(pending, _entities, steps.STEP)
        self._nodes = Population(pending, _nodes, steps.STEP)
        self._services = AppliedServices(pending)
        self._all = (self.pods, self._entities, self._nodes, self._services.population)
        self._pending = pending
        self.unions = Unions(pending)
        pending.discard = self.discard

    # --- updates ---

    def relabel(self, namespace: Namespace, labels: Mapping[str, str] | None) -> None:
        """Set a Namespace's labels (None if it was deleted), for both Pods and ExternalEntities."""
        self.pods.selections.relabel(namespace, labels)
        twin = self._entities.namespaces.get(namespace.name)
        if twin is not None:
            self._entities.selections.relabel(twin, labels)
            self._entities.tidy(twin)

    def _twin(self, name: str) -> Namespace:
        """Return a Namespace's entry in the ExternalEntity index, creating it if needed."""
        known = self._entities.namespaces.get(name)
        if known is None:
            known = self._entities.namespace(name)
            first = self.pods.namespaces.get(name)
            if first is not None and first.labels is not None:
                self._entities.selections.relabel(known, first.labels)
        return known

    def upsert_entity(self, entity: ExternalEntity) -> None:
        """Add or update an ExternalEntity. Raises MalformedObject."""
        address, target = entity_members(entity)
        meta = entity.metadata
        namespace = self._twin(meta.namespace)
        self._put(
            self._entities, namespace, f"{_ENTITY}{meta.name}", meta.labels, address, target, entity.node_key
        )

    def delete_entity(self, namespace: str, name: str) -> None:
        self._entities.remove(namespace, f"{_ENTITY}{name}")

    def upsert_node(self, node: Node) -> None:
        name = node.metadata.name
        address, target = node_members(node)
        home = self._nodes.namespace(_NO_NAMESPACE)
        self._services.set_node(name, True)
        self._put(self._nodes, home, name, node.metadata.labels, address, target, name)
        secondary = secondary_node_member(node)
        if secondary is None:
            self._nodes.remove(_SECONDARY, name)
        else:
            home = self._nodes.namespace(_SECONDARY)
            self._put(self._nodes, home, name, node.metadata.labels, secondary, None, name)

    def delete_node(self, name: str) -> None:
        self._nodes.remove(_NO_NAMESPACE, name)
        self._nodes.remove(_SECONDARY, name)
        self._services.set_node(name, False)

    @staticmethod
    def _put(
        population: Population,
        namespace: Namespace,
        name: str,
        labels: Mapping[str, str] | None,
        address: bytes | None,
        target: bytes | None,
        node: str,
    ) -> None:
        key = labels_key(labels)
        label_set = namespace.label_sets.get(key) or population.label_set(namespace, key, labels or {})
        population.put(name, Endpoint(label_set, address, target, node))

    # --- selections ---

    def selection(self, selected: Selected) -> Selection:
        """Return the shared object that tracks what these selectors match, creating it if needed.

        The caller must use it for a group or `release` it.
        """
        if selected.nodes is not None:
            if selected.all_addresses:
                return self._nodes.selections.get(None, selected.nodes, EVERYTHING)
            return self._nodes.selections.get(self._nodes.namespace(_NO_NAMESPACE), selected.nodes, None)
        if selected.service:
            return self._services.selection(selected.namespace, selected.service)
        if selected.entities is not None:
            home = self._twin(selected.namespace) if selected.namespace else None
            return self._entities.selections.get(home, selected.entities, selected.namespaces)
        home = self.pods.namespace(selected.namespace) if selected.namespace else None
        return self.pods.selections.get(home, selected.pods, selected.namespaces)

    def compose(self, union: Union, selected: Iterable[Selected]) -> Iterator[None]:
        """Replace the selectors that define a group's members, and release those no longer in use."""
        parts = dict.fromkeys(map(self.selection, selected))
        for gone in (yield from self.unions.compose(union, parts)):
            yield from self.release(gone)

    # --- queries ---

    def selected_kind(self, selection: Selection) -> str:
        if selection.scope.owner is self._nodes.selections:
            return "Node"
        if selection.scope.owner is self._services.population.selections:
            return "Service"
        return "ExternalEntity" if selection.scope.owner is self._entities.selections else "Pod"

    def _of(self, selected: Selected) -> tuple[Population, Selector | None]:
        """Return the index to search (Pods, Nodes or ExternalEntities) and the label selector to apply."""
        if selected.nodes is not None:
            return self._nodes, selected.nodes
        if selected.entities is not None:
            return self._entities, selected.entities
        return self.pods, selected.pods

    def selects(self, selected: Selected, endpoint: Endpoint) -> bool:
        return self._selects(selected, endpoint.label_set)

    def _selects(self, selected: Selected, label_set: LabelSet) -> bool:
        population, selector = self._of(selected)
        namespace = label_set.namespace
        if population.namespaces.get(namespace.name) is not namespace:
            return False
        if namespace.name == _SECONDARY and not selected.all_addresses:
            return False
        if selected.namespaces is None:
            if selected.namespace not in ("", namespace.name):
                return False
        elif not selected.namespaces.is_everything and (
            namespace.labels is None or not selected.namespaces.matches(namespace.labels)
        ):
            return False
        return selector is None or selector.matches(label_set.labels)

    def present(self, selected: Selected) -> Iterator[tuple[str, Endpoint] | None]:
        """Yield the name and endpoint of each match of the selectors, and None where the caller may pause."""
        population, selector = self._of(selected)
        work = Work()
        places = population.namespaces
        for namespace in [places[selected.namespace]] if selected.namespace in places else places.values():
            if work.done():
                yield None
            for label_set in namespace.candidates(selector):
                if self._selects(selected, label_set):
                    yield from label_set.pods.items()
                if work.done(len(label_set.pods)):
                    yield None

    def all_endpoints(self) -> Iterator[Endpoint | None]:
        """Yield all Pods, ExternalEntities and Nodes, and None where the caller may pause."""
        work = Work()
        for population in (self.pods, self._entities, self._nodes):
            for namespace in population.namespaces.values():
                if work.done(len(namespace.pods)):
                    yield None
                yield from namespace.pods.values()

    def with_address(self, address: bytes) -> Generator[None, None, list[Endpoint]]:
        """Return the endpoints that have an address (16 bytes), yielding periodically."""
        field = wire.ip_field(address)
        found = []
        for present in self.all_endpoints():
            if present is None:
                yield
            elif present.address is not None and field in present.address:
                members = AddressGroupMessage.FromString(present.address).groupMembers
                if address in members[0].ips:
                    found.append(present)
        return found

    def node(self, name: str, secondary: bool = False) -> Endpoint | None:
        home = self._nodes.namespaces.get(_SECONDARY if secondary else _NO_NAMESPACE)
        return home.pods.get(name) if home is not None else None

    def entity(self, namespace: str, name: str) -> Endpoint | None:
        home = self._entities.namespaces.get(namespace)
        return home.pods.get(f"{_ENTITY}{name}") if home is not None else None

    def applied_service(self, namespace: str, name: str, node: str) -> Endpoint | None:
        home = self._services.population.namespaces.get(namespace)
        return home.pods.get(f"{name}/{node}") if home is not None else None

    def pod_or_entity(self, namespace: str, name: str) -> Endpoint | None:
        """Return the named Pod or, if there is no such Pod, the ExternalEntity."""
        for population, key in ((self.pods, name), (self._entities, f"{_ENTITY}{name}")):
            place = population.namespaces.get(namespace)
            if place is not None and key in place.pods:
                return place.pods[key]
        return None

    # --- flushing ---

    @property
    def dirty(self) -> bool:
        """Whether any selector's matches need to be recomputed."""
        return bool(self.unions.noted or self._services.dirty) or any(
            each.backlog or each.selections.links for each in self._all
        )

    def catch_up(self) -> Iterator[None]:
        """Apply the deferred member changes, yielding periodically."""
        for population, namespace in (
            (self.pods, self.pods.namespace),
            (self._entities, self._twin),
            (self._nodes, self._nodes.namespace),
        ):
            if population.backlog:
                yield from backlog.catch_up(population, namespace, self._pending)

    def settle(self) -> Iterator[None]:
        """Recompute the outdated matches of all selectors, yielding periodically."""
        if self._services.dirty:
            yield from self._services.place()
        for population in self._all:
            if population.selections.links:
                yield from population.selections.settle(self._pending)
        yield from self.unions.settle()

    def discard(self, group: AddressGroup | AppliedToGroup) -> Iterator[None]:
        """Remove an unused group after its deletion has been emitted."""
        selection = group.selection
        if isinstance(group, AddressGroup):
            selection.addresses = None
        else:
            selection.applied_to = None
        yield from self.release(selection)

    def release(self, selection: Selection) -> Iterator[None]:
        """Stop tracking a selector's matches, unless a group still uses them. Yields periodically."""
        if selection.addresses is not None or selection.applied_to is not None or selection.unions:
            return
        if isinstance(selection, Union):
            for part in (yield from self.unions.end(selection)):
                yield from self.release(part)
            return
        population = next(each for each in self._all if each.selections is selection.scope.owner)
        freed = yield from population.selections.release(selection)
        if population is self._services.population:
            yield from self._services.end(selection)
        if freed is not None:
            population.tidy(freed)


_ENTITY: Final = "externalentity/"  # prefix that keeps entity names apart from Pod names in unions
