"""Which connections among pods pass in one state of the cluster and not in another.

Not pairs of pods are compared but pairs of *classes*: pods that no policy of the two states tells apart.
10,000 pods are a few hundred classes, and the rules of a class are asked about all others at once.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Final, NamedTuple, TypeVar

from computation.graph import Graph
from computation.namespaces import LabelSet
from computation.pods import Endpoint
from computation.querying import Standing, standing
from computation.reachability.deciding import Outcome, decide
from computation.reachability.ends import Address, End, Ends, Traffic
from computation.reachability.explaining import Direction, direction, end_of
from computation.reachability.rules import EGRESS, INGRESS, Rule, Rules, read
from computation.steps import run

OPENS: Final = "Opens"
CLOSES: Final = "Closes"
MAY_OPEN: Final = "MayOpen"  # something is not known that decides
MAY_CLOSE: Final = "MayClose"

Key = tuple[str, str]  # namespace, name
T = TypeVar("T")


class Difference(NamedTuple):
    """What becomes of connections from each of the sources to each of the destinations, over IPv4, IPv6 or
    both."""

    change: str
    sources: tuple[Key, ...]
    destinations: tuple[Key, ...]
    traffic: Traffic
    versions: tuple[int, ...]

    @property
    def example(self) -> tuple[Key, Key]:
        """Two different pods."""
        return next(
            (source, destination)
            for destination in self.destinations
            for source in self.sources
            if source != destination
        )

    @property
    def connections(self) -> int:
        """How many pairs of pods; none with itself."""
        both = len(set(self.sources) & set(self.destinations))
        return len(self.sources) * len(self.destinations) - both


class State:
    """The policies of one graph, which has nothing to flush."""

    def __init__(self, graph: Graph) -> None:
        self._graph = graph
        self._ends: dict[tuple[Key, int], End | None] = {}
        self._rules: dict[tuple[str, frozenset[str]], Rules] = {}
        self._standings: dict[LabelSet, Standing] = {}
        self._policies: set[bytes] = set()  # whose rules have been read
        self._by_target: dict[tuple[str, str], list[Rule]] = {}  # by direction and applied-to group

    def end(self, key: Key, version: int) -> End | None:
        """With its addresses of one family. None where it has none, or policies do not apply to the pod: it
        has ended, or uses the network of its node."""
        if (key, version) not in self._ends:
            endpoint = self._graph.pod(*key)
            if endpoint is None or endpoint.address is None:
                return None
            end = end_of(endpoint, self._standing(endpoint))
            self._ends[key, 4], self._ends[key, 6] = _of(4, end), _of(6, end)
        return self._ends[key, version]

    def explain(self, difference: Difference) -> tuple[Direction, Direction]:
        """One of the connections that differ, as it is in this state: egress, then ingress."""
        ends = [_sure(self.end(key, difference.versions[0])) for key in difference.example]
        source, destination = ends
        outward, inward = self.rules(EGRESS, source.targets), self.rules(INGRESS, destination.targets)
        return (
            direction(outward, difference.traffic, source, destination),
            direction(inward, difference.traffic, destination, source),
        )

    def _standing(self, endpoint: Endpoint) -> Standing:
        known = self._standings.get(endpoint.label_set)
        if known is None:
            known = self._standings[endpoint.label_set] = run(standing(endpoint))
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
        """The rules of one direction for an `end` that is in these applied-to groups."""
        if (way, targets) not in self._rules:
            found = {rule: None for target in targets for rule in self._by_target.get((way, target), ())}
            self._rules[way, targets] = Rules.of(found, way, targets)
        return self._rules[way, targets]


class Classes:
    """Pods that nothing tells apart, and what they are in each of two states, with their addresses of one
    family."""

    def __init__(
        self, before: State, after: State, ports: Mapping[Key, tuple[Traffic, ...]], version: int
    ) -> None:
        self._keys = sorted(ports)
        # Asking for the ends is what makes the states read the rules.
        ends = [(before.end(key, version), after.end(key, version)) for key in self._keys]
        borders = _Borders(rule for state in (before, after) for rule in state.all_rules())
        found: dict[object, tuple[End, End, list[int]]] = {}
        for number, (old, new) in enumerate(ends):
            if old is not None and new is not None:
                kind = (borders.kind(old), borders.kind(new), ports[self._keys[number]])
                found.setdefault(kind, (old, new, []))[2].append(number)
        self.before = [old for old, _, _ in found.values()]
        self.after = [new for _, new, _ in found.values()]
        self.members = [numbers for _, _, numbers in found.values()]
        self.destinations: dict[Traffic, int] = {}  # who declares a port
        for place, numbers in enumerate(self.members):
            for traffic in ports[self._keys[numbers[0]]]:
                self.destinations[traffic] = self.destinations.get(traffic, 0) | 1 << place

    def pods(self, bits: int) -> tuple[Key, ...]:
        numbers = sorted(chain.from_iterable(self.members[place] for place in places(bits)))
        return tuple(map(self._keys.__getitem__, numbers))


def _of(version: int, end: End) -> End | None:
    """The end with its addresses of one family; None: it has none."""
    addresses = tuple(each for each in end.addresses if each.version == version)
    return end._replace(addresses=addresses) if addresses else None


def _sure(end: End | None) -> End:
    assert end is not None
    return end


class _Borders:
    """Where ranges of addresses of policies begin and end: addresses without a border between them are in the
    same ranges."""

    def __init__(self, rules: Iterable[Rule]) -> None:
        found: dict[int, set[int]] = {4: set(), 6: set()}
        for block in {block for rule in rules for block in rule.blocks}:
            for net in (block.cidr, *block.excepts):
                found[net.version] |= {net.first, net.last + 1}
        self._sorted = {version: sorted(numbers) for version, numbers in found.items()}

    def kind(self, end: End) -> tuple[object, ...]:
        """What policies see of an end."""
        return end.targets, end.groups, tuple(map(self._place, end.addresses)), end.ports

    def _place(self, address: Address) -> tuple[int, int]:
        place = bisect_right(self._sorted[address.version], address.number) if address.number else -1
        return address.version, place


def places(bits: int) -> Iterator[int]:
    """The numbers of the bits that are set."""
    while bits:
        lowest = bits & -bits
        yield lowest.bit_length() - 1
        bits ^= lowest


def compare(before: State, after: State, ports: Mapping[Key, tuple[Traffic, ...]]) -> list[Difference]:
    """``ports``: the pods and where connections to each are looked at."""
    found: dict[Difference, tuple[int, ...]] = {}
    for version in (4, 6):
        for difference in _compare(Classes(before, after, ports, version), before, after):
            found[difference] = (*found.get(difference, ()), version)
    return sorted(difference._replace(versions=versions) for difference, versions in found.items())


def _compare(classes: Classes, before: State, after: State) -> Iterator[Difference]:
    old = outcomes(before, classes.before, classes.destinations)
    new = outcomes(after, classes.after, classes.destinations)
    found: dict[tuple[str, Traffic, int], int] = {}  # change, traffic and sources: the destinations
    for (traffic, place), was in old.items():
        alone = 0 if len(classes.members[place]) > 1 else 1 << place  # a pod always reaches itself
        for change, sources in _changes(was, new[(traffic, place)]):
            if sources & ~alone:
                key = (change, traffic, sources & ~alone)
                found[key] = found.get(key, 0) | 1 << place
    for (change, traffic, sources), destinations in found.items():
        yield Difference(change, classes.pods(sources), classes.pods(destinations), traffic, ())


def _changes(was: Outcome, now: Outcome) -> Iterator[tuple[str, int]]:
    """From whom connections change, and how."""
    surely = (was.passes ^ was.stops) & (now.passes ^ now.stops)
    opens, closes = was.stops & now.passes & surely, was.passes & now.stops & surely
    yield OPENS, opens
    yield CLOSES, closes
    yield MAY_OPEN, (now.passes & ~was.passes | was.stops & ~now.stops) & ~opens
    yield MAY_CLOSE, (now.stops & ~was.stops | was.passes & ~now.passes) & ~closes


def outcomes(
    state: State, ends: Sequence[End], destinations: Mapping[Traffic, int]
) -> dict[tuple[Traffic, int], Outcome]:
    """By traffic and destination: from which sources it may pass, and from which it may be stopped."""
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
        # Egress rules do not ask who the source is: it is enough to ask each list of rules once.
        sent = [(bits, decide(rules, traffic, End(), everyone, whom)) for rules, bits in senders.items()]
        received: dict[tuple[frozenset[str], object], Outcome] = {}
        for place in places(whom):
            end, here = ends[place], 1 << place
            known = received.get((end.targets, end.ports))
            if known is None:
                known = decide(inward[end.targets], traffic, end, everyone, everyone.everybody)
                received[(end.targets, end.ports)] = known
            passes = stops = 0
            for bits, outcome in sent:
                if outcome.passes & here:
                    passes |= bits
                if outcome.stops & here:
                    stops |= bits
            found[(traffic, place)] = Outcome(passes & known.passes, stops | known.stops)
    return found
