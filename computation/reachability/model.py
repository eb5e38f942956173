"""The exact set of connections that the policies of one state allow."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

from computation.reachability import dimensions, evaluating
from computation.reachability.ends import End
from computation.reachability.evaluating import Decision
from computation.reachability.explaining import FITS, OTHER_PEER, Direction, EvaluatedRule, isolating_rules
from computation.reachability.matching import SUBJECT_ROLE, Peers, possible
from computation.reachability.members import ADDRESSES, NODE, POD, REMOTE_POD, SERVICE, Member, in_words
from computation.reachability.peermaps import EMPTY, PeerMap, indexes
from computation.reachability.rules import EGRESS, INGRESS, Rule, Rules
from computation.reachability.sets import ALL, NONE, ConnectionSet, TooComplex
from computation.reachability.state import State


class Witness(NamedTuple):
    """Connections between two classes that are all decided by the same rules, or by rules tied with them."""

    connections: ConnectionSet
    egress: Direction
    ingress: Direction


class Model:
    """The allowed connections between classes of members that policies cannot tell apart.

    A class is an index into ``classes``, and a set of classes is a bit set. ``ends`` has each class as
    policies see it; one without addresses does not exist in this state. All methods may raise TooComplex.
    """

    def __init__(self, classes: Sequence[Sequence[Member]], ends: Sequence[End], state: State) -> None:
        self.classes = classes
        self.ends = ends
        self.state = state
        self._peers = {direction: Peers(ends, direction) for direction in (INGRESS, EGRESS)}
        self._kinds: dict[str, int] = {}
        for index, members in enumerate(classes):
            self._kinds[members[0].kind] = self._kinds.get(members[0].kind, 0) | 1 << index
        self._possible = {
            INGRESS: self._peers[INGRESS].everything.among(~self.of_kind(SERVICE)),
            EGRESS: self._peers[EGRESS].everything.among(~self.of_kind(REMOTE_POD)),
        }

    # --- classes ---

    def of_kind(self, kind: str) -> int:
        return self._kinds.get(kind, 0)

    @cached_property
    def known_pods(self) -> int:
        return sum(1 << index for index, members in enumerate(self.classes) if members[0].is_known_pod)

    @cached_property
    def class_of(self) -> dict[Member, int]:
        return {member: index for index, members in enumerate(self.classes) for member in members}

    def members(self, classes: int) -> list[Member]:
        return [member for index in indexes(classes) for member in self.classes[index]]

    # --- one direction ---

    def rules(self, subject: int, direction: str) -> Rules:
        """Return the enforced rules of a class, in evaluation order."""
        end = self.ends[subject]
        found = self.state.rules(direction, end.targets.union(each.name for each in end.possible_targets))
        kind = self.classes[subject][0].kind
        if kind == POD:
            return found
        return Rules(*(tuple(rule for rule in stage if _is_enforced(rule, kind)) for stage in found))

    def possible(self, subject: int, direction: str) -> PeerMap:
        """Return the ingress or egress connections that a class would have without any policy."""
        kind, found = self.classes[subject][0].kind, self._possible[direction]
        if (kind, direction) in ((SERVICE, EGRESS), (REMOTE_POD, INGRESS)):
            return EMPTY
        if kind == SERVICE:  # its policies filter only external clients
            found = found.among(self.of_kind(ADDRESSES))
        elif direction == EGRESS and kind != ADDRESSES and SERVICE in self._kinds:
            found = found.among(~self.of_kind(SERVICE))
        return found.where(possible(self.ends[subject], SUBJECT_ROLE[direction]))

    def match(self, subject: int, rule: Rule) -> PeerMap:
        """Return the connections of a class that one of its rules matches, whatever the other rules do."""
        found = self._peers[rule.direction].match(rule, self.ends[subject])
        return found & self.possible(subject, rule.direction)

    def decisions(
        self, subject: int, direction: str, rules: Rules | None = None, within: PeerMap | None = None
    ) -> Iterator[Decision]:
        """Evaluate a class's own rules, or ``rules``, for all its connections or for those ``within``."""
        return evaluating.decisions(
            self.rules(subject, direction) if rules is None else rules,
            self.ends[subject],
            self._peers[direction].match,
            self.possible(subject, direction) if within is None else within,
        )

    def admitted(self, subject: int, direction: str, rules: Rules | None = None) -> PeerMap:
        """Return the connections that a class's rules allow, whatever the rules of its peers do."""
        try:
            return evaluating.allowed(self.decisions(subject, direction, rules))
        except TooComplex as error:
            raise error.about(in_words(self.classes[subject][0])) from None

    # --- both directions ---

    def allowed(self, destination: int, sources: int = -1) -> PeerMap:
        """Return the connections to a class that both the source's and the destination's rules allow."""
        usual, exceptions = self._egress
        received = self.admitted(destination, INGRESS).among(sources)
        excepted = sum(bits for _, bits in exceptions[destination])
        return usual & received.among(~excepted) | PeerMap(exceptions[destination]) & received

    @cached_property
    def _egress(self) -> tuple[PeerMap, list[list[tuple[ConnectionSet, int]]]]:
        """What each source may send to most destinations, and for each destination the sources that differ.

        A source treats most destinations alike, so this takes far less than one entry for each pair.
        """
        alike: dict[object, list[int]] = {}
        for index, end in enumerate(self.ends):
            rules = tuple(id(rule) for stage in self.rules(index, EGRESS) for rule in stage)
            families = possible(end, dimensions.SOURCE)
            alike.setdefault((self.classes[index][0].kind, rules, families, end.possible_targets), []).append(
                index
            )
        everyone = (1 << len(self.ends)) - 1
        usual: dict[ConnectionSet, int] = {}
        unusual: dict[tuple[ConnectionSet, int], int] = {}
        for sources in alike.values():
            bits = sum(1 << index for index in sources)
            sent = self.admitted(sources[0], EGRESS)
            *rest, largest = sorted(
                [*sent, (NONE, everyone ^ sent.peers)], key=lambda part: part[1].bit_count()
            )
            usual[largest[0]] = usual.get(largest[0], 0) | bits
            for part in rest:
                unusual[part] = unusual[part] | bits if part in unusual else bits
        exceptions: list[list[tuple[ConnectionSet, int]]] = [[] for _ in self.ends]
        for (connections, destinations), bits in unusual.items():
            entry = connections, bits
            for index in indexes(destinations):
                exceptions[index].append(entry)
        return PeerMap(usual.items()), exceptions

    def witness(self, source: int, destination: int, connections: ConnectionSet) -> Witness:
        """Return some of the connections, which must be possible, and the rules that decide them."""
        some, egress = self._decide(source, EGRESS, destination, connections)
        some, ingress = self._decide(destination, INGRESS, source, some)
        some = connections & some.for_some(dimensions.is_tie)
        ties = dimensions.ties(some)  # those that change the verdict, and not only its reason
        egress, ingress = (
            found.with_tied(tuple(each for each in found.tied if dimensions.tie_of(each) in ties))
            for found in (egress, ingress)
        )
        return Witness(some, egress, ingress)

    def _decide(
        self, subject: int, direction: str, peer: int, connections: ConnectionSet
    ) -> tuple[ConnectionSet, Direction]:
        rules = self.rules(subject, direction)
        decided = list(self.decisions(subject, direction, rules, PeerMap.of(1 << peer, connections)))
        rule, taken, admits = next(each for each in decided if each.connections and each.admits is not None)
        # A layer 7 rule lets the connection open, whichever requests it then refuses.
        opening = taken[peer] & (
            dimensions.traffic("TCP") if rule and rule.layer7 and admits else admits or NONE
        )
        looks = tuple(
            EvaluatedRule(each.rule, FITS if each.rule is rule else OTHER_PEER)
            for each in decided
            if each.rule
        )
        isolating = isolating_rules(rules) if rule is None and admits is not ALL else ()
        found = opening or taken[peer]
        ties = dimensions.ties(found)
        rivals = (each.rule for each in looks if ties and dimensions.tie_of(each.rule) in ties)
        tied = tuple(each for each in rivals if self.match(subject, each)[peer] & found)
        return found, Direction(bool(opening), looks, rule, isolating).with_tied(tied)


def _is_enforced(rule: Rule, kind: str) -> bool:
    """Return whether agents enforce a rule that is applied to something other than a Pod."""
    return rule.works_on_nodes if kind == NODE else not rule.layer7
