"""Compare the connections of each expectation with those that the model allows."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache
from typing import Final, NamedTuple

from antctl.errors import CommandError
from antctl.repository.state import State
from antctl.verify.expectations import CIDR_KEYS, Expectation, Side, Suite
from antctl.verify.results import FAILED, PASSED, UNKNOWN, Result, describe
from antctl.verify.selecting import UNNAMED, Catalog, Selection, address_of
from computation.reachability import dimensions, evaluating
from computation.reachability.dimensions import DESTINATION, SOURCE
from computation.reachability.members import ADDRESSES, NODE, OTHER_ADDRESSES, POD, REMOTE_POD, Member
from computation.reachability.peermaps import PeerMap, indexes
from computation.reachability.rules import EGRESS, INGRESS
from computation.reachability.sets import ALL, ConnectionSet, Dimension, TooComplex, union

_OWN_NODE: Final = "a Node always reaches its own Pods; this counts only if 'from' names a Pod's known Node"


class _Pair(NamedTuple):
    """The connections between two members that an expectation covers, and those of them that break it."""

    source: Member
    destination: Member
    covered: ConnectionSet
    broken: ConnectionSet


def check(state: State, suite: Suite, namespace: str) -> list[Result]:
    """Return a result for each expectation. Raises CommandError with all those that match nothing."""
    results, errors = [], []
    where = suite.expectations[0].location.file
    try:
        checker = _Checker(Catalog(state, suite, namespace))
        for each in suite.expectations:
            where = str(each.location)
            try:
                results.append(checker.check(each))
            except CommandError as error:
                errors.append(str(error))
    except TooComplex as error:
        errors.append(f"{where}: {error}: simplify them, or check single connections with antctl explain")
    if errors:
        raise CommandError("\n".join(errors))
    return results


class _Checker:
    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        self._model = catalog.model
        self._allowed = cache(self._model.allowed)

    def check(self, expectation: Expectation) -> Result:
        result = None
        for pair in self._pairs(expectation):
            result = result or Result(expectation, PASSED)
            if not pair.broken:
                continue
            certain, remedy = self._certain(pair)
            if certain or result.status == PASSED:
                example = describe(self._catalog, pair.source, pair.destination, certain or pair.broken)
                if certain:
                    return Result(expectation, FAILED, example)
                result = Result(expectation, UNKNOWN, example, remedy)
        if result is None:
            raise CommandError(
                f"{expectation.location}: the expectation matches no connection: name two different ends of "
                "one IP family, at least one of them in the cluster, and do not except them"
            )
        return result

    def _pairs(self, expectation: Expectation) -> Iterator[_Pair]:
        """Yield the first pair that the expectation covers, and then those that may break it."""
        catalog, model = self._catalog, self._model
        sources = catalog.select(expectation.sources, SOURCE)
        terms = [each for each in expectation.sources.included if not each.is_range]
        named = catalog.select(Side(terms, expectation.sources.excepted), SOURCE)
        classes: dict[int, Selection] = {}
        for member, part in sources.items():
            classes.setdefault(model.class_of[member], {})[member] = part
        senders = PeerMap(
            (union(part & self._assumed_range(each, SOURCE) for each, part in members.items()), 1 << index)
            for index, members in classes.items()
        )
        usual = dimensions.FROM_CLIENT_PORTS if expectation.allow else ALL
        first = True
        for destination, ports in catalog.select(expectation.destinations, DESTINATION).items():
            target, own_node = model.class_of[destination], catalog.node_of(destination)
            covered = senders.where(ports & usual & self._assumed_range(destination, DESTINATION))
            covered &= model.possible(target, INGRESS)
            if destination.kind != POD:
                outside = model.of_kind(ADDRESSES) if destination == OTHER_ADDRESSES else 0
                covered = covered.among(~(outside | model.of_kind(REMOTE_POD)))
            elif covered.peers & model.of_kind(NODE) and not expectation.allow:
                self._note(_OWN_NODE)
            opening = evaluating.opening(self._allowed(target))
            if expectation.allow and covered & (opening - self._allowed(target)):
                self._note(f"{expectation.location}: a layer 7 rule allows only some requests")
            suspects = (covered - opening if expectation.allow else covered & opening).peers
            suspects |= sum({1 << model.class_of[each] for each in own_node if each in named})
            for index in indexes(covered.peers if first else suspects):
                for source, part in classes[index].items() if first or suspects >> index & 1 else ():
                    if _same_object(source, destination) or (source in own_node and source not in named):
                        continue
                    allowed = model.admitted(index, EGRESS)[target] if source in own_node else opening[index]
                    if some := covered[index] & part & self._addresses(source, destination):
                        first = False
                        broken = some - allowed if expectation.allow else some & allowed
                        yield _Pair(source, destination, some, broken)

    def _assumed_range(self, member: Member, role: str) -> ConnectionSet:
        """Return a member's address range, but not the large set of all other addresses."""
        return ALL if member == OTHER_ADDRESSES else self._catalog.address_range(member, role)

    def _addresses(self, source: Member, destination: Member) -> ConnectionSet:
        address_range = self._catalog.address_range
        return address_range(source, SOURCE) & address_range(destination, DESTINATION)

    def _certain(self, pair: _Pair) -> tuple[ConnectionSet, str]:
        """Return the connections that break the expectation whatever the unknown values are.

        If there are none, also return how the user can supply the value that decides.
        """
        source, destination, covered, certain = pair
        by_name = not covered & UNNAMED
        possible = covered
        if not by_name:  # an unknown address may also be outside the expectation's CIDR
            possible = covered.for_some(address_of(SOURCE, DESTINATION))
            possible &= self._addresses(source, destination)

        def regardless_of(unknown: Callable[[Dimension], bool]) -> ConnectionSet:
            return certain - (possible - certain).for_some(unknown)

        for role, member in ((SOURCE, source), (DESTINATION, destination)):
            if member != OTHER_ADDRESSES and not (certain := regardless_of(address_of(role))):
                key = CIDR_KEYS.get(member.kind)
                remedy = f"set or narrow {key} in this file" if key else "add its manifest, or except it"
                return certain, f"the address of {member} is not known: {remedy}"
        if not (certain := regardless_of(lambda each: each == dimensions.PORT_NAME)):
            return certain, f"the ports of {destination} are not known: name the port, or add a manifest"
        if certain & UNNAMED or destination != OTHER_ADDRESSES:
            certain &= UNNAMED
        else:
            certain = regardless_of(address_of(DESTINATION))
        ruled_out = "the CIDRs that it never resolves to" if by_name else "the name, or a wildcard for it,"
        return certain, f"the addresses of the domain name are not known: list {ruled_out} under 'except'"

    def _note(self, text: str) -> None:
        if text not in self._catalog.state.notes:
            self._catalog.state.notes.append(text)


def _same_object(source: Member, destination: Member) -> bool:
    return bool(source.name) and source[:3] == destination[:3]
