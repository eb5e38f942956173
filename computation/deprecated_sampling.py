"""Released functions that evaluate and compare single ports, as adapters to the exact model.

The project does not use them. Rows in `compat.renames` give them their old names.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, TypeVar

from apis.naming import group_name, normal_form
from computation.reachability import evaluating, words
from computation.reachability.building import classify
from computation.reachability.comparing import CLOSES, MAY_CLOSE, MAY_OPEN, OPENS, Difference
from computation.reachability.ends import End, Traffic
from computation.reachability.explaining import Direction, direction
from computation.reachability.matching import Peers
from computation.reachability.matrix import verdicts
from computation.reachability.members import POD, Member
from computation.reachability.model import Model
from computation.reachability.peermaps import PeerMap, indexes
from computation.reachability.rules import EGRESS, INGRESS, Port, Rule, Rules
from computation.reachability.sets import ALL, ConnectionSet
from computation.reachability.snapshot import ANY_PORT, NAME_LABEL, Snapshot, declared_ports
from computation.reachability.state import Key, State
from computation.reading import PROTOCOLS
from computation.scopes import Selection
from computation.unions import Union
from computation.whatif.report import OUTSIDE, Change, Describe, report

T = TypeVar("T")
Ports = Mapping[Key, tuple[Traffic, ...]]
Peer = frozenset[Hashable]
Span = tuple[str, int, int]

LAST_PORT: Final = 65535
NOT_COMPARED: Final[dict[str, str]] = {}  # every field is compared


class Match(NamedTuple):
    """The endpoints that certainly match a rule and those that may, as bit sets. ``possible`` includes
    ``sure``.
    """

    sure: int
    possible: int

    def __and__(self, other: Match) -> Match:
        return Match(self.sure & other.sure, self.possible & other.possible)

    def __or__(self, other: Match) -> Match:
        return Match(self.sure | other.sure, self.possible | other.possible)


NO_MATCH: Final = Match(0, 0)
RuleObserver = Callable[[Rule, Match, Match], None]


class Outcome(NamedTuple):
    """Bit sets of the possibly allowed and possibly denied peers."""

    passes: int
    stops: int


class Ends:
    """A list of endpoints to match rules against."""

    def __init__(self, ends: Sequence[End]) -> None:
        self.ends = ends
        self.all_bits: int = (1 << len(ends)) - 1
        self.peers = Peers(ends, EGRESS)

    def all(self, match: bool | None) -> Match:
        return Match(self.all_bits if match else 0, self.all_bits if match is not False else 0)

    def selected(self, rule: Rule) -> int:
        return self.peers.selected(rule).peers

    def located(self, rule: Rule) -> Match:
        return self.summarize(self.peers.located(rule))

    def named(self, port: Port, traffic: Traffic) -> Match:
        return self.summarize(self.peers.with_port(port), traffic.connections)

    def summarize(self, found: PeerMap, traffic: ConnectionSet = ALL) -> Match:
        asked = self.peers.everything.where(traffic)
        return Match(asked.peers & ~(asked - found).peers, (asked & found).peers)


def fits(
    rule: Rule, traffic: Traffic, subject: End, others: Ends, asked: RuleObserver | None = None
) -> Match:
    found = others.summarize(others.peers.match(rule, subject), traffic.connections)
    if asked:
        asked(rule, others.summarize(others.peers.selected(rule) | others.peers.located(rule)), found)
    return found


def decide(
    rules: Rules, traffic: Traffic, subject: End, others: Ends, whom: int, asked: RuleObserver | None = None
) -> Outcome:
    question = others.peers.everything.among(whom).where(traffic.connections)
    decided = list(evaluating.decisions(rules, subject, others.peers.match, question))
    for rule in filter(None, (each.rule for each in decided)):
        fits(rule, traffic, subject, others, asked)
    allowed = evaluating.opening(evaluating.allowed(decided))
    return Outcome(allowed.peers, (question - allowed).peers)


class Classes:
    """Groups the Pods that the policies of two states treat alike, for one IP family."""

    def __init__(
        self, before: State, after: State, ports: Ports, version: int, ports_after: Ports | None = None
    ) -> None:
        later = ports if ports_after is None else ports_after
        keys = {Member(POD, *key): key for key in sorted(ports.keys() | later.keys())}
        ends = [
            {each: found for each, key in keys.items() if (found := end(state, key, version))}
            for state in (before, after)
        ]
        old, self._model = classify(
            (before, after), ends, {each: (ports.get(key), later.get(key)) for each, key in keys.items()}
        )
        numbers = {member: number for number, member in enumerate(keys)}
        self.members = [[numbers[each] for each in members] for members in old.classes]
        self.before, self.after = old.ends, self._model.ends
        self.destinations, self.destinations_after = _listeners(old, ports), _listeners(self._model, later)

    def pods(self, bits: int) -> tuple[Key, ...]:
        return tuple(sorted(each[1:3] for each in self._model.members(bits)))


def _listeners(model: Model, ports: Ports) -> dict[Traffic, int]:
    found: dict[Traffic, int] = {}
    for index, members in enumerate(model.classes):
        for traffic in ports.get(members[0][1:3], ()) if model.ends[index].addresses else ():
            found[traffic] = found.get(traffic, 0) | 1 << index
    return found


def outcomes(
    state: State, ends: Sequence[End], destinations: Mapping[Traffic, int]
) -> dict[tuple[Traffic, int], Outcome]:
    model, everyone = Model([[Member(POD)]] * len(ends), ends, state), (1 << len(ends)) - 1
    return {
        (traffic, index): Outcome(passes, stops | everyone & ~passes)
        for port, listeners in destinations.items()
        for index in indexes(listeners)
        for traffic, passes, stops in verdicts(model, index, [port])
    }


def compare(before: State, after: State, ports: Ports, ports_after: Ports | None = None) -> list[Difference]:
    versions: dict[Difference, tuple[int, ...]] = {}
    for version in (4, 6):
        classes = Classes(before, after, ports, version, ports_after)
        old = outcomes(before, classes.before, classes.destinations)
        new = outcomes(after, classes.after, classes.destinations_after)
        closed = Outcome(0, (1 << len(classes.members)) - 1)
        found: dict[tuple[str, Traffic, int], int] = {}
        for key in old | new:
            traffic, index = key
            others = -1 if len(classes.members[index]) > 1 else ~(1 << index)
            for change, sources in _changes(old.get(key, closed), new.get(key, closed)):
                if sources := sources & others:
                    found[change, traffic, sources] = found.get((change, traffic, sources), 0) | 1 << index
        for (change, traffic, sources), destinations in found.items():
            each = Difference(change, classes.pods(sources), classes.pods(destinations), traffic, ())
            versions[each] = (*versions.get(each, ()), version)
    return sorted(each._replace(versions=some) for each, some in versions.items())


def _changes(was: Outcome, now: Outcome) -> Iterator[tuple[str, int]]:
    """Yield each verdict change (opens, closes, may open, may close) with a bit set of its sources."""
    surely = (was.passes ^ was.stops) & (now.passes ^ now.stops)
    opens, closes = was.stops & now.passes & surely, was.passes & now.stops & surely
    yield OPENS, opens
    yield CLOSES, closes
    yield MAY_OPEN, (now.passes & ~was.passes | was.stops & ~now.stops) & ~opens
    yield MAY_CLOSE, (now.stops & ~was.stops | was.passes & ~now.passes) & ~closes


def end(self: State, key: Key, version: int) -> End | None:
    pod = self.pod(key)
    addresses = tuple(each for each in pod.addresses if each.version == version) if pod else ()
    return pod._replace(addresses=addresses) if pod and addresses else None


def explain(self: State, difference: Difference) -> tuple[Direction, Direction]:
    source, destination = (end(self, key, difference.versions[0]) or End() for key in difference.example)
    return (
        direction(self.rules(EGRESS, source.targets), difference.traffic, source, destination),
        direction(self.rules(INGRESS, destination.targets), difference.traffic, destination, source),
    )


def reason(difference: Difference, before: State, after: State, describe: Describe = words.reason) -> str:
    closes = difference.change in (CLOSES, MAY_CLOSE)
    outward, inward = explain(after if closes else before, difference)
    source, destination = ("/".join(key) for key in difference.example)
    text = describe(inward, destination) if outward.allowed else describe(outward, source)
    return text if closes else f"until now {text}"


def declared(before: Snapshot, after: Snapshot) -> tuple[Ports, Ports]:
    """Return each Pod's declared ports before and after the change.

    A Pod that declares ports in only one snapshot is taken to listen on them in both."""
    old, new = ({key: declared_ports(pod) for key, pod in each.pods.items()} for each in (before, after))
    for key in old.keys() & new.keys():
        if old[key] == ANY_PORT:
            old[key] = new[key]
        elif new[key] == ANY_PORT:
            new[key] = old[key]
    return old, new


def boundaries(ports: Iterable[Port]) -> set[Traffic]:
    """Split the port numbers into ranges that the rules treat alike, and return each range's first port."""
    found = {Traffic(protocol, 1) for protocol in PROTOCOLS}
    for each in ports:
        if isinstance(each.port, int):
            beyond = min((each.end_port or each.port) + 1, LAST_PORT)
            found |= {Traffic(each.protocol, each.port), Traffic(each.protocol, beyond)}
    return found


def undeclared(before: Snapshot, after: Snapshot) -> Ports:
    found: dict[Key, set[Traffic]] = {key: set() for key in before.pods if before.end(key) and after.end(key)}
    ranges = boundaries(
        port for each in (before, after) for rule in each.state.all_rules() for port in rule.ports
    )
    for each in compare(before.state, after.state, dict.fromkeys(found, tuple(ranges))):
        for key in each.destinations:
            found[key].add(each.traffic)
    return {
        key: tuple(sorted(some.difference(declared_ports(after.pods[key])))) for key, some in found.items()
    }


def changes(before: Snapshot, after: Snapshot, namespace: str, describe: Describe) -> list[Change]:
    found = report(before, after, set(), describe, namespace).changes
    return [each for each in found if [OUTSIDE] in (each.sources, each.destinations)]


def foreign_peers(selection: Selection, namespace: str) -> Iterator[Peer]:
    """Yield the label conditions that a peer must meet, for each selector that can match outside the
    Namespace.
    """
    if isinstance(selection, Union):
        for part in selection.parts:
            yield from foreign_peers(part, namespace)
        return
    scope, pods = selection.scope, selection.pod_selector
    home = scope.namespace.name if scope.namespace is not None else ""
    namespaces = scope.selector if scope.key is not None else None
    if selection.name != group_name(normal_form(home, pods, namespaces)):  # Nodes or external entities
        yield frozenset({selection.name})
        return
    conditions: set[Hashable] = {"Pod"}
    if home:
        conditions.add(("Namespace", NAME_LABEL, (home,)))
    for kind, selector in (("Namespace", namespaces), ("Pod", pods)):
        for each in selector.requirements if selector is not None else ():
            conditions.add((kind, each.key, each.positive_values or each))
    if ("Namespace", NAME_LABEL, (namespace,)) not in conditions:
        yield frozenset(conditions)
