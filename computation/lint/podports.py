"""Index the ports of a model's Pods, and the Services that lead to them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

from apis.kubernetes.core import ContainerPort
from computation.lint.context import KnownService
from computation.lint.specs import specific_groups
from computation.reachability.members import Member
from computation.reachability.model import Model
from computation.reachability.services import Backends, Route
from computation.reachability.snapshot import Snapshot


class PortMapping(NamedTuple):
    """A port of a Service, with the number that it leads to on one Pod."""

    service: KnownService
    route: Route
    number: int


class PodPorts:
    """``backends_of`` has the backends of each Service that selects only Pods in the Pod network."""

    def __init__(self, snapshot: Snapshot, model: Model, services: Sequence[KnownService]) -> None:
        self.snapshot = snapshot
        self.model = model
        self.backends_of: list[tuple[KnownService, list[Member]]] = []
        self._mappings: dict[Member, list[PortMapping]] = defaultdict(list)
        on_hosts = defaultdict(list)
        for (namespace, _), pod in snapshot.pods.items():
            if pod.spec.host_network:
                on_hosts[namespace].append((pod.metadata.labels or {}).items())
        for service in services:
            routing = service.routing
            if routing.selector and not any(
                routing.selector.items() <= each for each in on_hosts[routing.key[0]]
            ):
                members = self.backends.of(routing)
                self.backends_of.append((service, members))
                for member in members:
                    self._mappings[member] += self._resolved(service, member)

    @cached_property
    def backends(self) -> Backends:
        return Backends(self.snapshot, self.model)

    @cached_property
    def specific_groups(self) -> set[str]:
        return specific_groups(self.snapshot.graph)

    @cached_property
    def translated(self) -> set[tuple[str, int]]:
        """The protocols and ports of Services that lead to another number."""
        return {
            (each.route.protocol, each.route.port)
            for some in self._mappings.values()
            for each in some
            if each.number != each.route.port
        }

    def declared(self, member: Member) -> list[ContainerPort]:
        return self.snapshot.pods[member[1:3]].spec.declared_ports() if member.is_known_pod else []

    def mappings(self, member: Member) -> list[PortMapping]:
        return self._mappings.get(member, [])

    def _resolved(self, service: KnownService, member: Member) -> Iterator[PortMapping]:
        for route in service.routing.routes:
            if isinstance(route.target, int):
                yield PortMapping(service, route, route.target)
                continue
            named = (each for each in self.declared(member) if each.name == route.target)
            if port := next((each for each in named if each.protocol == route.protocol), None):
                yield PortMapping(service, route, port.container_port)
