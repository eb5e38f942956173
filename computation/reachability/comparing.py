"""Find the Pod connections that are allowed in one state of the cluster and not in another.

It compares *classes* of Pods that no policy of either state distinguishes. 10,000 Pods form a few hundred
classes, and each class's rules are matched against all other classes at once.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Final, NamedTuple, TypeVar

from computation.graph import Graph
from computation.namespaces import LabelSet
from computation.pods import Endpoint
from computation.querying import Membership, membership_of
from computation.reachability.deciding import Outcome, decide
from computation.reachability.ends import Address, End, Ends, Traffic
from computation.reachability.explaining import Direction, direction, end_of
from computation.reachability.rules import EGRESS, INGRESS, Rule, Rules, read
from computation.steps import run

OPENS: Final = "Opens"
CLOSES: Final = "Closes"
MAY_OPEN: Final = "MayOpen"  # the verdict depends on missing information
MAY_CLOSE: Final = "MayClose"

Key = tuple[str, str]  # namespace, name
Ports = Mapping[Key, tuple[Traffic, ...]]
T = TypeVar("T")

_ABSENT: Final = End(addresses=())  # a Pod that exists only in the other state


class Difference(NamedTuple):
    """A change of verdict for connections from all sources to all destinations, for IPv4, IPv6 or both."""

    change: str
    sources: tuple[Key, ...]
    destinations: tuple[Key, ...]
    traffic: Traffic
    versions: tuple[int, ...]

    @property
    def example(self) -> tuple[Key, Key]:
        """Return one source Pod and a different destination Pod."""
        return next(
            (source, destination)
            for destination in self.destinations
            for source in self.sources
            if source != destination
        )

    @property
    def connections(self) -> int:
        """The number of pairs of different Pods."""
        both = len(set(self.sources) & set(self.destinations))
        return len(self.sources) * len(self.destinations) - both


class State:
    """A cached view of the Pods and rules in one state of the cluster. The graph must be fully flushed."""

    def __init__(self, graph: Graph) -> None:
        self._graph = graph
        self._ends: dict[tuple[Key, int], End | None] = {}
        self._rules: dict[tuple[str, frozenset[str]], Rules] = {}
        self._memberships: dict[LabelSet, Membership] = {}
        self._policies: set[bytes] = set()  # whose rules have been read
        self._by_target: dict[tuple[str, str], list[Rule]] = {}  # by direction and applied-to group

    def end(self, key: Key, version: int) -> End | None:
        """Return the Pod with its addresses of one family, or None if it has none or is exempt from
        policies.
        """
        if (key, version) not in self._ends:
            endpoint = self._graph.pod(*key)
            if endpoint is None or endpoint.address is None:
                return None
            end = end_of(endpoint, self._membership(endpoint))
            self._ends[key, 4], self._ends[key, 6] = _of(4, end), _of(6, end)
        return self._ends[key, version]

    def explain(self, difference: Difference) -> tuple[Direction, Direction]:
        """Explain one of the differing connections in this state: egress, then ingress."""
        ends = [_sure(self.end(key, difference.versions[0])) for key in difference.example]
        source, destination = ends
        outward, inward = self.rules(EGRESS, source.targets), self.rules(INGRESS, destination.targets)
        return (
            direction(outward, difference.traffic, source, destination),
            direction(inward, difference.traffic, destination, source),
        )

    def _membership(self, endpoint: Endpoint) -> Membership:
        known = self._memberships.get(endpoint.label_set)
        if known is None:
            known = self._memberships[endpoint.label_set] = run(membership_of(endpoint))
            for body in known.applied.keys() - self._policies:
                self._policies.add(body)
                for rule in read(body):
                    for target in rule.targets:
                        self._by_target.setdefault((rule.direction, target), []).append(rule)
        return known

    def all_rules(self) -> Iterator[Rule]:
        for rules in self._by_target.values():
            yield from rules

    def rules(self, way: str, targets: frozenset[str]) -> Rules:
        """Return the ingress or egress rules for a Pod in these applied-to groups. Call `end` for
        it first.
        """
        if (way, targets) not in self._rules:
            found = {rule: None for target in targets for rule in self._by_target.get((way, target), ())}
            self._rules[way, targets] = Rules.of(found, way, targets)
        return self._rules[way, targets]


class Classes:
    """Groups Pods that the policies of two states treat alike, for one IP family. ``ports_after`` replaces
    ``ports`` in the second state.
    """

    def __init__(
        self, before: State, after: State, ports: Ports, version: int, ports_after: Ports | None = None
    ) -> None:
        later = ports if ports_after is None else ports_after
        self._keys = sorted(ports.keys() | later.keys())
        # `State.end` also loads the rules, so it must run before `all_rules`.
        ends = [(before.end(key, version), after.end(key, version)) for key in self._keys]
        borders = _Borders(rule for state in (before, after) for rule in state.all_rules())
        found: dict[object, tuple[End, End, list[int]]] = {}
        for number, (key, (old, new)) in enumerate(zip(self._keys, ends, strict=True)):
            if old is not None or new is not None:
                old, new = old or _ABSENT, new or _ABSENT
                kind = (borders.kind(old), borders.kind(new), ports.get(key), later.get(key))
                found.setdefault(kind, (old, new, []))[2].append(number)
        self.before = [old for old, _, _ in found.values()]
        self.after = [new for _, new, _ in found.values()]
        self.members = [numbers for _, _, numbers in found.values()]
        self.destinations = self._destinations(self.before, ports)
        self.destinations_after = self._destinations(self.after, later)

    def _destinations(self, ends: Sequence[End], ports: Ports) -> dict[Traffic, int]:
        """Map each port to a bit set of the Pod equivalence classes that listen on it."""
        found: dict[Traffic, int] = {}
        for place, numbers in enumerate(self.members):
            if ends[place] is not _ABSENT:
                for traffic in ports.get(self._keys[numbers[0]], ()):
                    found[traffic] = found.get(traffic, 0) | 1 << place
        return found

    def pods(self, bits: int) -> tuple[Key, ...]:
        numbers = sorted(chain.from_iterable(self.members[place] for place in places(bits)))
        return tuple(map(self._keys.__getitem__, numbers))


def _of(version: int, end: End) -> End | None:
    """Return the endpoint with only the addresses of one IP family, or None if it has none."""
    addresses = tuple(each for each in end.addresses if each.version == version)
    return end._replace(addresses=addresses) if addresses else None


def _sure(end: End | None) -> End:
    assert end is not None
    return end


class _Borders:
    """The boundaries of all IP blocks in policies. Addresses between two boundaries match the same blocks."""

    def __init__(self, rules: Iterable[Rule]) -> None:
        found: dict[int, set[int]] = {4: set(), 6: set()}
        for block in {block for rule in rules for block in rule.blocks}:
            for net in (block.cidr, *block.excepts):
                found[net.version] |= {net.first, net.last + 1}
        self._sorted = {version: sorted(numbers) for version, numbers in found.items()}

    def kind(self, end: End) -> tuple[object, ...]:
        """Return a key that is equal for endpoints that policies cannot distinguish."""
        return end.targets, end.groups, tuple(map(self._place, end.addresses)), end.ports

    def _place(self, address: Address) -> tuple[int, int]:
        place = bisect_right(self._sorted[address.version], address.number) if address.number else -1
        return address.version, place


def places(bits: int) -> Iterator[int]:
    """Yield the indexes of the set bits."""
    while bits:
        lowest = bits & -bits
        yield lowest.bit_length() - 1
        bits ^= lowest


def compare(before: State, after: State, ports: Ports, ports_after: Ports | None = None) -> list[Difference]:
    """Return the connections that open or close.

    ``ports`` has the ports to compare for each Pod; ``ports_after`` replaces it in the second state. A Pod or
    port that exists in only one state has no connections in the other."""
    found: dict[Difference, tuple[int, ...]] = {}
    for version in (4, 6):
        for difference in _compare(Classes(before, after, ports, version, ports_after), before, after):
            found[difference] = (*found.get(difference, ()), version)
    return sorted(difference._replace(versions=versions) for difference, versions in found.items())


def _compare(classes: Classes, before: State, after: State) -> Iterator[Difference]:
    old = _existing_outcomes(before, classes.before, classes.destinations)
    new = _existing_outcomes(after, classes.after, classes.destinations_after)
    closed = Outcome(0, (1 << len(classes.members)) - 1)
    found: dict[tuple[str, Traffic, int], int] = {}  # change, traffic and sources: the destinations
    for traffic, place in old | new:
        alone = 0 if len(classes.members[place]) > 1 else 1 << place  # a pod always reaches itself
        for change, sources in _changes(old.get((traffic, place), closed), new.get((traffic, place), closed)):
            if sources & ~alone:
                key = (change, traffic, sources & ~alone)
                found[key] = found.get(key, 0) | 1 << place
    for (change, traffic, sources), destinations in found.items():
        yield Difference(change, classes.pods(sources), classes.pods(destinations), traffic, ())


def _existing_outcomes(
    state: State, ends: Sequence[End], destinations: Mapping[Traffic, int]
) -> dict[tuple[Traffic, int], Outcome]:
    """Return the allowed and denied sources for each port and destination, with absent Pods as denied."""
    found = outcomes(state, ends, destinations)
    absent = sum(1 << place for place, end in enumerate(ends) if end is _ABSENT)
    return {key: Outcome(each.passes & ~absent, each.stops | absent) for key, each in found.items()}


def _changes(was: Outcome, now: Outcome) -> Iterator[tuple[str, int]]:
    """Yield each verdict change (opens, closes, may open, may close) with a bit set of its sources."""
    surely = (was.passes ^ was.stops) & (now.passes ^ now.stops)
    opens, closes = was.stops & now.passes & surely, was.passes & now.stops & surely
    yield OPENS, opens
    yield CLOSES, closes
    yield MAY_OPEN, (now.passes & ~was.passes | was.stops & ~now.stops) & ~opens
    yield MAY_CLOSE, (now.stops & ~was.stops | was.passes & ~now.passes) & ~closes


def outcomes(
    state: State, ends: Sequence[End], destinations: Mapping[Traffic, int]
) -> dict[tuple[Traffic, int], Outcome]:
    """Return the possibly allowed and possibly denied sources for each port and destination."""
    everyone = Ends(ends)
    targets = {end.targets for end in ends}
    outward = {each: state.rules(EGRESS, each) for each in targets}
    inward = {each: state.rules(INGRESS, each) for each in targets}
    senders: dict[Rules, int] = {}
    for place, end in enumerate(ends):
        rules = outward[end.targets]
        senders[rules] = senders.get(rules, 0) | 1 << place
    found = {}
    for traffic, whom in destinations.items():
        # Egress rules do not match on the source, so each list of rules is evaluated once.
        sent = [(bits, decide(rules, traffic, End(), everyone, whom)) for rules, bits in senders.items()]
        received: dict[tuple[frozenset[str], object], Outcome] = {}
        for place in places(whom):
            end, here = ends[place], 1 << place
            known = received.get((end.targets, end.ports))
            if known is None:
                known = decide(inward[end.targets], traffic, end, everyone, everyone.all_bits)
                received[(end.targets, end.ports)] = known
            passes = stops = 0
            for bits, outcome in sent:
                if outcome.passes & here:
                    passes |= bits
                if outcome.stops & here:
                    stops |= bits
            found[(traffic, place)] = Outcome(passes & known.passes, stops | known.stops)
    return found
