"""Track the Services that policies are applied to.

Such a Service is a group member on every node for as long as a policy names it, whether or not it exists
(Antrea v2.7). There is one member for each Service and node, so the flush creates them in steps.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from apis.controlplane import wire
from apis.labels import EQUALS, Requirement, Selector
from computation.flushing import Pending
from computation.pods import Endpoint
from computation.population import Population
from computation.scopes import Selection
from computation.steps import chunks

_LABEL: Final = "service"
_Service = tuple[str, str]  # namespace and name


def _name(selector: Selector | None) -> str:
    assert selector is not None
    return selector.requirements[0].values[0]


def _form(namespace: str, selector: Selector | None, namespaces: Selector | None) -> str:
    return f"{namespace}/{_name(selector)}"


class AppliedServices:
    def __init__(self, pending: Pending) -> None:
        self.population = Population(pending, _form)
        self._members: dict[_Service, bytes] = {}
        self._nodes: set[str] = set()
        self._new: dict[_Service, None] = {}  # on no node yet
        self._came_or_went: set[str] = set()  # nodes added or removed since the last flush

    def set_node(self, node: str, present: bool) -> None:
        if present != (node in self._nodes):
            self._nodes ^= {node}
            if self._members:
                self._came_or_went.add(node)

    def selection(self, namespace: str, name: str) -> Selection:
        if (namespace, name) not in self._members:
            self._members[namespace, name] = wire.member_field(wire.service_field(name, namespace))
            self._new[namespace, name] = None
        selector = Selector([Requirement(_LABEL, EQUALS, (name,))])
        return self.population.selections.get(self.population.namespace(namespace), selector, None)

    @property
    def dirty(self) -> bool:
        return bool(self._new or self._came_or_went)

    def place(self) -> Iterator[None]:
        """Add and remove members so that every Service has one on each existing node."""
        changed = ((service, node) for node in self._came_or_went for service in self._members)
        new = ((service, node) for service in self._new for node in self._nodes)
        for pairs in (changed, new):
            for part in chunks(pairs):
                for service, node in part:
                    (self._put if node in self._nodes else self._remove)(service, node)
                yield
        self._came_or_went.clear()
        self._new.clear()

    def end(self, selection: Selection) -> Iterator[None]:
        """Remove a Service's per-node group members once no policy is applied to the Service."""
        assert selection.scope.namespace is not None
        service = selection.scope.namespace.name, _name(selection.pod_selector)
        del self._members[service]
        self._new.pop(service, None)
        for nodes in (self._nodes, self._came_or_went):
            for part in chunks(nodes):
                for node in part:
                    self._remove(service, node)
                yield

    def _put(self, service: _Service, node: str) -> None:
        home, name = service
        namespace, key = self.population.namespace(home), name.encode()
        label_set = namespace.label_sets.get(key) or self.population.label_set(namespace, key, {_LABEL: name})
        self.population.put(f"{name}/{node}", Endpoint(label_set, None, self._members[service], node))

    def _remove(self, service: _Service, node: str) -> None:
        self.population.remove(service[0], f"{service[1]}/{node}")
