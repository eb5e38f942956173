"""Report the connections that suggested policies allow beyond the observed flows."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from itertools import product

from antctl.flows.cluster import Labels
from antctl.flows.replay import Replay, address_of, traffic_of, with_address
from apis.flow.query import HIDDEN
from apis.flow.record import Flow
from computation.reachability import describing
from computation.reachability.dimensions import ADDRESSES, DESTINATION, DOMAIN_NAME, SOURCE
from computation.reachability.members import OTHER_ADDRESSES, POD, Member
from computation.reachability.peermaps import indexes
from computation.reachability.sets import NONE, ConnectionSet, union

OwnerName = Callable[[str, str, Labels], str]  # of a Pod, given its Namespace, name and labels


def excess(replay: Replay, namespace: str, flows: Iterable[Flow], owner_name: OwnerName) -> list[str]:
    """Describe each allowed connection of the Namespace that no replica made. Raises TooComplex."""
    owners = {member: member for member in replay.model.class_of}
    for member in owners:
        if member.is_known_pod:
            labels = replay.pods[member.namespace, member.name].metadata.labels or {}
            name = "*" if member.name == HIDDEN else owner_name(member.namespace, member.name, labels)
            owners[member] = member._replace(name=name)
    seen = defaultdict(list)
    for flow in flows:
        if (ends := replay.ends(flow)) and all(each.name != HIDDEN for each in ends):
            seen[owners[ends[0]], owners[ends[1]]].append(_observed(flow, _outside(*ends)))
    # Nodes are listed by name, so their addresses are not repeated among the other addresses.
    machines = {
        role: union(with_address(role, each.address) for each in owners if each.address)
        for role in (SOURCE, DESTINATION)
    }
    sources = defaultdict(set)
    for pair, allowed in _allowed(replay, namespace, owners):
        unseen = allowed - union(seen.get(pair, ())) - machines.get(_outside(*pair), NONE)
        for source, destination, traffic in _describe(*pair, unseen):
            sources[destination, traffic].add(source)
    return sorted(f"{', '.join(sorted(some))} → {to} {traffic}" for (to, traffic), some in sources.items())


def _outside(source: Member, destination: Member) -> str:
    return SOURCE if source == OTHER_ADDRESSES else DESTINATION if destination == OTHER_ADDRESSES else ""


def _observed(flow: Flow, outside: str) -> ConnectionSet:
    return traffic_of(flow) & address_of(flow, outside) if outside else traffic_of(flow)


def _allowed(
    replay: Replay, namespace: str, owners: dict[Member, Member]
) -> Iterator[tuple[tuple[Member, Member], ConnectionSet]]:
    """Yield the allowed connections between each two owners, of which at least one is in the Namespace."""
    model, replicas = replay.model, Counter(owners.values())
    classes = [{owners[each] for each in members} for members in model.classes]
    # The default-deny policy keeps the Namespace's Pods in classes of their own.
    own = sum(1 << index for index, members in enumerate(model.classes) if members[0][:2] == (POD, namespace))
    for destination in range(len(classes)):
        for connections, sources in model.allowed(destination):
            for source in indexes(sources if own >> destination & 1 else sources & own):
                for pair in product(classes[source], classes[destination]):
                    if pair[0] != pair[1] or replicas[pair[0]] > 1:
                        yield pair, connections


def _describe(
    source: Member, destination: Member, connections: ConnectionSet
) -> Iterator[tuple[str, str, str]]:
    outside = _outside(source, destination)
    # A Pod that has no address yet will not get that of a Node or of an external peer.
    connections = connections.for_all(lambda each: each in ADDRESSES.values() and each.key != outside)
    by_address = connections.for_all(lambda each: each == DOMAIN_NAME)
    for part in describing.parts(by_address, outside):
        listed = ", ".join(part.outside)
        yield (
            listed if outside == SOURCE else str(source),
            listed if outside == DESTINATION else str(destination),
            describing.traffic_text(part.traffic),
        )
    if outside == DESTINATION:
        by_name = (connections - by_address).for_some(lambda each: each in ADDRESSES.values())
        for part in describing.parts(by_name, outside):
            yield (
                str(source),
                f"any address of {', '.join(part.outside)}",
                describing.traffic_text(part.traffic),
            )
