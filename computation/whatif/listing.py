"""Turn the difference between two models into entries that name members, ports and a reason."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import Final

from computation.reachability import describing
from computation.reachability.comparing import CLOSES, MAY_CLOSE, MAY_OPEN, OPENS
from computation.reachability.describing import Part
from computation.reachability.dimensions import (
    DESTINATION,
    PORT,
    PROTOCOL,
    PROTOCOLS,
    SOURCE,
    TRANSPORT,
    is_label,
)
from computation.reachability.ends import Traffic
from computation.reachability.matching import possible
from computation.reachability.members import ADDRESSES, NODE, OTHER_ADDRESSES, POD, Member, in_words
from computation.reachability.model import Model
from computation.reachability.peermaps import indexes
from computation.reachability.sets import ALL, ConnectionSet, of_box
from computation.reachability.snapshot import ANY_PORT, Snapshot, declared_ports
from computation.whatif.changes import SCOPES, UNDECLARED_PORTS, Change, Describe, denial
from computation.whatif.grouping import Effect, Group, groups, of_ports

OWN_NODE: Final = "the Pod runs on that Node"
SUMMARY: Final = "one of many conditions on unknown addresses, labels or port names holds"
_NAMES: Final = {
    (True, True): OPENS,
    (True, False): MAY_OPEN,
    (False, True): CLOSES,
    (False, False): MAY_CLOSE,
}


class Listing:
    """Lists the difference between the models of two snapshots."""

    def __init__(self, snapshots: Sequence[Snapshot], models: Sequence[Model], describe: Describe) -> None:
        self._snapshots = snapshots
        self._before, self._after = models
        self._describe = describe
        self._witness = lru_cache(16)(Model.witness)
        self._names = {member: str(member) for member in self._after.class_of}
        self._nodes = {
            Member(POD, *key): pod.spec.node_name for each in snapshots for key, pod in each.pods.items()
        }
        self._addresses = Counter(_machine(each) for each in self._names if each.address)

    def changes(self, classes: int) -> list[Change]:
        """Return the changes among some classes."""
        found = groups(self._before, self._after, classes, self._declared)
        return sorted((change for group in found for change in self._changes(group)), key=order)

    def _declared(self, index: int) -> tuple[frozenset[Traffic], frozenset[Traffic]]:
        """Return a class's ports. A Pod that declares some in only one state has them in both."""
        member = self._after.classes[index][0]
        pods = (each.pods.get(member[1:3]) if member.is_known_pod else None for each in self._snapshots)
        old, new = (frozenset(declared_ports(pod) if pod else ()).difference(ANY_PORT) for pod in pods)
        return old or new, new or old

    def _changes(self, group: Group) -> Iterator[Change]:
        effect, outside = group.effect, self._after.of_kind(ADDRESSES)
        role = SOURCE if group.sources & outside else DESTINATION if group.destinations & outside else ""
        if halves := _split_outside(group, outside):
            for half in halves:
                yield from self._changes(half)
            return
        for part in _parts(effect.connections, role):
            for classes, common in self._destinations(group, part.traffic):
                sources, destinations = self._after.members(group.sources), self._after.members(classes)
                sources = [a for a in sources if any(self._is_pair(a, b, effect) for b in destinations)]
                destinations = [b for b in destinations if any(self._is_pair(a, b, effect) for a in sources)]
                if sources:
                    yield self._change(effect, part, common, sources, destinations)

    def _destinations(self, group: Group, traffic: ConnectionSet) -> Iterator[tuple[int, ConnectionSet]]:
        """Yield the destination classes of each entry, and the traffic that changes for all of them."""
        if group.effect.scope != UNDECLARED_PORTS:
            yield group.destinations, traffic
            return
        classes, common = 0, traffic
        for index in indexes(group.destinations):
            if undeclared := traffic - self._listening(index):
                if not common & undeclared:  # no port could represent the entry
                    yield classes, common
                    classes, common = 0, traffic
                classes, common = classes | 1 << index, common & undeclared
        yield classes, common

    def _change(
        self,
        effect: Effect,
        part: Part,
        common: ConnectionSet,
        sources: list[Member],
        destinations: list[Member],
    ) -> Change:
        senders, receivers = self._listed(sources, part), self._listed(destinations, part)
        sender = next(each for each in sources if self._is_pair(each, destinations[0], effect))
        # In every release, an entry without a port means all traffic to Pods that declare none.
        protocol, port = Traffic() if common is ALL and not effect.scope else _representative(common)
        in_both = sum(each.is_known_pod for each in set(sources).intersection(destinations))
        return Change(
            change=_NAMES[effect.opens, effect.certain],
            scope=effect.scope,
            sources=senders,
            destinations=receivers,
            protocol=protocol,
            port=port,
            port_ranges="" if _is_single_port(part.traffic) else describing.traffic_text(part.traffic),
            condition=" and ".join(
                filter(
                    None,
                    (OWN_NODE * effect.own_pods, part.condition, SUMMARY * (effect.summary_of is not ALL)),
                )
            ),
            ip_families=[f"IPv{version}" for version in part.versions],
            connections=len(senders) * len(receivers) - in_both,
            reason=self._reason(effect, sender, destinations[0], part.connections),
        )

    def _listening(self, index: int) -> ConnectionSet:
        old, new = self._declared(index)
        return of_ports(old | new)

    def _is_pair(self, source: Member, destination: Member, effect: Effect) -> bool:
        """Return whether an effect includes two members. A Pod reaches itself, and a Node its own Pods."""
        if source.kind == NODE and destination.is_known_pod:
            node = self._nodes[destination]
            return not node or (node == source.name) == effect.own_pods
        return not source.name or source[:3] != destination[:3]

    def _listed(self, members: Sequence[Member], part: Part) -> list[str]:
        """Return the names of members. A machine's name stands for all its addresses of one family."""
        present = Counter(_machine(each) for each in members if each.address)
        partial = {key for key, count in present.items() if count < self._addresses[key]}
        names = {
            self._names[each].partition("@")[0]
            if each.address and _machine(each) not in partial
            else self._names[each]
            for each in members
            if each.kind != ADDRESSES
        }
        return [*(part.outside if OTHER_ADDRESSES in members else ()), *sorted(names)]

    def _reason(self, effect: Effect, source: Member, destination: Member, connections: ConnectionSet) -> str:
        model = self._before if effect.opens else self._after
        sender, receiver = model.class_of[source], model.class_of[destination]
        denied = effect.connections
        for member, index, role in ((source, sender, SOURCE), (destination, receiver, DESTINATION)):
            denied &= possible(model.ends[index], role)
            if not connections & denied:
                gone = "leaves the Pod network" if member.kind == POD else "is removed"
                return f"{in_words(member, one=True)} {'is new' if effect.opens else gone}"
        old, new = self._declared(receiver)
        denied -= of_ports(
            old | new if effect.scope == UNDECLARED_PORTS else new - old if effect.opens else old - new
        )
        if not connections & denied:
            return f"{destination} {'now' if effect.opens else 'no longer'} declares this port"
        if effect.summary_of is not ALL:
            connections = denied = describing.example(connections & denied) & effect.summary_of
        found = self._witness(model, sender, receiver, denied)  # it often covers all parts of the effect
        if not found.connections & connections:
            found = model.witness(sender, receiver, connections & denied)
        subjects = in_words(source, one=True), in_words(destination, one=True)
        return denial(found, *subjects, effect.opens, self._describe)


def order(change: Change) -> tuple[object, ...]:
    ends = change.sources, change.destinations
    protocol, port = change.only_port
    ports = protocol or "", port or 0, change.port_ranges
    return SCOPES.index(change.scope), change.change, ends, ports, change.condition, change.ip_families


def _is_single_port(traffic: ConnectionSet) -> bool:
    return describing.traffic_text(traffic).partition(" ")[2].isdigit()


@lru_cache(256)
def _representative(traffic: ConnectionSet) -> Traffic:
    """Return one protocol and destination port of a nonempty set. The port is 0 if the protocol has none."""
    example = describing.example(traffic)
    box = next(example.boxes())
    port = box[PORT][0][0] if PORT in box else PORT.first if example & TRANSPORT else 0
    return Traffic(PROTOCOLS[box[PROTOCOL][0][0]], port)


def _machine(member: Member) -> tuple[object, ...]:
    return *member[:3], ":" in member.address


def _split_outside(group: Group, outside: int) -> list[Group]:
    """Give "all other addresses" a group of their own, unless the effect is the same for all of them."""
    effect, sources, destinations = group
    if effect.connections is effect.connections.for_some(describing.is_location):
        return []
    if sources & outside and sources != outside:
        return [group._replace(sources=each) for each in (outside, sources ^ outside)]
    if destinations & outside and destinations != outside:
        return [group._replace(destinations=each) for each in (outside, destinations ^ outside)]
    return []


def _parts(connections: ConnectionSet, role: str) -> Iterator[Part]:
    """Split connections into parts. Unknown labels can combine in too many ways, so one example is given."""
    regardless = connections.for_all(is_label)
    yield from describing.parts(regardless, role)
    connections -= regardless
    while connections:
        labels = {each: ranges for each, ranges in next(connections.boxes()).items() if is_label(each)}
        example = of_box(labels)
        covered = (connections | ALL - example).for_all(is_label)
        for part in describing.parts(covered, role):
            clauses = part.condition, f"{describing.condition_text(labels)} (for example)"
            yield part._replace(
                condition=" and ".join(filter(None, clauses)), connections=part.connections & example
            )
        connections -= covered
