"""Read endpoints and their rules from the policy computation."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from computation.graph import Graph
from computation.namespaces import LabelSet
from computation.pods import Endpoint
from computation.querying import Membership, membership_of
from computation.reachability.ends import End
from computation.reachability.explaining import end_of
from computation.reachability.rules import Rule, Rules, read
from computation.steps import run

Key = tuple[str, str]  # namespace, name


class State:
    """A cached view of the endpoints and rules in one state of the cluster. The graph must be flushed."""

    def __init__(self, graph: Graph, decoded: dict[bytes, list[Rule]] | None = None) -> None:
        """Similar states can share ``decoded``, a cache of each encoded policy's rules."""
        self._decoded = {} if decoded is None else decoded
        self._graph = graph
        self._pods: dict[Key, End | None] = {}
        self._memberships: dict[LabelSet, Membership] = {}
        self._policies: set[bytes] = set()  # whose rules have been read
        self._by_target: dict[tuple[str, str], list[Rule]] = {}  # by direction and applied-to group

    def pod(self, key: Key) -> End | None:
        """Return a Pod as policies see it, or None if it is not in the Pod network."""
        if key not in self._pods:
            self._pods[key] = self.of(self._graph.pod(*key))
        return self._pods[key]

    def of(self, endpoint: Endpoint | None) -> End | None:
        """Return a Pod, Node or ExternalEntity as policies see it, and load its policies."""
        if endpoint is None or endpoint.address is None:
            return None
        known = self._memberships.get(endpoint.label_set)
        if known is None:
            known = self._memberships[endpoint.label_set] = run(membership_of(endpoint))
            self.load(known.applied)
        return end_of(endpoint, known)

    def load(self, policies: Iterable[bytes]) -> None:
        """Decode the rules of some encoded policies."""
        for body in policies:
            if body not in self._policies:
                self._policies.add(body)
                if body not in self._decoded:
                    self._decoded[body] = list(read(body, remote=True))
                for rule in self._decoded[body]:
                    for target in rule.targets:
                        self._by_target.setdefault((rule.direction, target), []).append(rule)

    def all_rules(self) -> Iterator[Rule]:
        """Yield each loaded rule, once for each of its applied-to groups."""
        for rules in self._by_target.values():
            yield from rules

    def rules(self, way: str, targets: frozenset[str]) -> Rules:
        """Return the loaded ingress or egress rules for an endpoint in these applied-to groups."""
        found = {id(rule): rule for each in sorted(targets) for rule in self._by_target.get((way, each), ())}
        return Rules.of(found.values(), way, targets)
