"""Find the clients that policies let use a port of a Service."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from apis.labels import EVERYTHING, LabelSelector, literal_selector
from computation.reachability import dimensions, evaluating
from computation.reachability.members import POD, Member
from computation.reachability.model import Model
from computation.reachability.peermaps import PeerMap
from computation.reachability.peers import PeerSelector
from computation.reachability.sets import NONE, ConnectionSet
from computation.reachability.snapshot import Snapshot
from computation.reachability.state import Key


class Route(NamedTuple):
    """A port of a Service, and the number or name of the Pods' port that it leads to."""

    protocol: str
    port: int
    target: int | str


class Routing(NamedTuple):
    """Where a Service leads. ``routes`` are in the order of ``spec.ports``."""

    key: Key
    selector: dict[str, str]
    routes: tuple[Route, ...]
    cluster_ips: tuple[str, ...] = ()
    type: str = "ClusterIP"

    @property
    def pods(self) -> PeerSelector:
        return PeerSelector(POD, literal_selector(LabelSelector(self.selector)), self.key[0], EVERYTHING)


class Backends:
    """Looks up the backends of Services among the members of a model."""

    def __init__(self, snapshot: Snapshot, model: Model) -> None:
        self._snapshot = snapshot
        self._model = model
        self._by_label: dict[tuple[str, str, str], list[Member]] = {}
        for member, index in model.class_of.items():
            if member.kind == POD and model.ends[index].addresses:
                for label in self._labels(member).items():
                    self._by_label.setdefault((member.namespace, *label), []).append(member)

    def _labels(self, member: Member) -> dict[str, str]:
        return self._snapshot.pods[member[1:3]].metadata.labels or {} if member.name else dict(member.labels)

    def of(self, service: Routing) -> list[Member]:
        """Return the known Pods that a Service selects or, without any, the stand-ins."""
        candidates = (self._by_label.get((service.key[0], *each), []) for each in service.selector.items())
        wanted = service.selector.items()
        found = [
            each for each in min(candidates, key=len, default=[]) if wanted <= self._labels(each).items()
        ]
        return [each for each in found if each.name] or found

    def traffic(self, backend: Member, route: Route) -> ConnectionSet:
        """Return the connections that a route leads to on a backend; none if it lacks the named port."""
        if isinstance(route.target, int):
            return dimensions.traffic(route.protocol, route.target)
        if not backend.name:
            return dimensions.traffic(route.protocol) & dimensions.one_of(
                dimensions.PORT_NAME, [route.target]
            )
        for each in self._snapshot.pods[backend[1:3]].spec.declared_ports():
            if (each.name, each.protocol) == (route.target, route.protocol):
                return dimensions.traffic(route.protocol, each.container_port)
        return NONE

    def clients(self, service: Routing, route: Route) -> Iterator[tuple[Member, PeerMap]]:
        """Yield one backend of each class that has the port, with the allowed connections to it."""
        through = (
            dimensions.one_of(dimensions.SERVICE, ["/".join(service.key)]) & dimensions.FROM_CLIENT_PORTS
        )
        for index, backend in {self._model.class_of[each]: each for each in self.of(service)}.items():
            if traffic := self.traffic(backend, route):
                yield backend, evaluating.opening(self._model.allowed(index)).where(traffic & through)
