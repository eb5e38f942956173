"""Compare the connections of each expectation with those that the model allows."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache
from typing import Final, NamedTuple

from antctl.errors import CommandError
from antctl.output.text import inline
from antctl.repository.state import State
from antctl.repository.unknowns import Hides, Unknown, notice
from antctl.verify.expectations import CIDR_KEYS, Expectation, Side, Suite
from antctl.verify.results import FAILED, PASSED, UNKNOWN, Result, describe
from antctl.verify.selecting import UNNAMED, Catalog, Selection, address_of
from computation.reachability import dimensions, evaluating
from computation.reachability.dimensions import DESTINATION, SOURCE
from computation.reachability.members import (
    ADDRESSES,
    NODE,
    OTHER_ADDRESSES,
    POD,
    REMOTE_POD,
    Member,
    in_words,
)
from computation.reachability.peermaps import PeerMap, indexes
from computation.reachability.rules import EGRESS, INGRESS
from computation.reachability.sets import ALL, NONE, ConnectionSet, Dimension, TooComplex, union
from runtime.text import abbreviate

_OWN_NODE: Final = "a Node always reaches its own Pods; this counts only if 'from' names a Pod's known Node"
_HOST_NETWORK: Final = (
    "hostNetwork takes {} out of the policies for Pods: list such Pods under 'except', "
    "and check their Nodes by CIDR"
)
_ENDPOINTS: Final = (
    "the Service's endpoints are not known: list the CIDRs that they are not in under 'except', "
    "or use antctl explain on a cluster"
)

Doubts = dict[object, Unknown]  # by any key that tells them apart


class _Pair(NamedTuple):
    """The connections between two members that an expectation covers, and those of them that break it."""

    source: Member
    destination: Member
    covered: ConnectionSet
    broken: ConnectionSet


def check(state: State, suite: Suite, namespace: str, doubts: Doubts | None = None) -> list[Result]:
    """Return a result for each expectation. Raises CommandError with all those that match nothing.

    The unknowns that leave a result open are added to ``doubts``.
    """
    results, errors = [], []
    where = suite.expectations[0].location.file
    try:
        checker = _Checker(Catalog(state, suite, namespace), {} if doubts is None else doubts)
        for each in suite.expectations:
            where = str(each.location)
            try:
                results.append(checker.check(each))
            except CommandError as error:
                errors.append(str(error))
    except TooComplex as error:
        errors.append(f"{where}: {error}: simplify them, or check single connections with antctl explain")
    if errors:
        hiding = [each for each in state.unknowns if each.hides_objects]
        raise CommandError("\n".join([*map(inline, errors), *([notice(hiding)] if hiding else [])]))
    return results


class _Checker:
    def __init__(self, catalog: Catalog, doubts: Doubts) -> None:
        self._doubts = doubts
        self._catalog = catalog
        self._model = catalog.model
        self._allowed = cache(self._model.allowed)
        self._selects_nodes = cache(catalog.selects_nodes)

    def check(self, expectation: Expectation) -> Result:
        catalog = self._catalog
        sides = (
            catalog.select(expectation.sources, SOURCE),
            catalog.select(expectation.destinations, DESTINATION),
        )
        on_hosts = sorted({each for side in sides for each in side if each not in self._model.class_of})
        sources, destinations = (
            {each: side[each] for each in side if each in self._model.class_of} for side in sides
        )
        result = self._compare(expectation, sources, destinations)
        if on_hosts and (result is None or result.status == PASSED):
            result = Result(
                expectation, UNKNOWN, remedy=_HOST_NETWORK.format(abbreviate([*map(str, on_hosts)]))
            )
        if result is None:
            raise CommandError(
                f"{expectation.location}: the expectation matches no connection: name two different ends of "
                "one IP family, at least one of them in the cluster, and do not except them"
            )
        if hidden := [each for each in catalog.unknowns if each.concerns(*sides)]:
            return result._replace(status=UNKNOWN, remedy=self._blame(hidden))
        return result

    def _blame(self, unknowns: list[Unknown]) -> str:
        self._doubts.update({(each.subject, each.text): each for each in unknowns})
        subjects = list(dict.fromkeys(each.subject for each in unknowns))
        return f"it depends on input that is not understood: {abbreviate(subjects, 3)}"

    def _compare(
        self, expectation: Expectation, sources: Selection, destinations: Selection
    ) -> Result | None:
        result = None
        for pair in self._pairs(expectation, sources, destinations):
            result = result or Result(expectation, PASSED)
            if pair.covered <= self._catalog.external_services and self._selects_nodes():
                result = Result(expectation, UNKNOWN, remedy=_ENDPOINTS)
                continue
            if not pair.broken:
                continue
            unseen = {each.namespace for each in pair[:2] if self._catalog.hints.is_unseen(each)}
            certain, remedy = (NONE, "") if unseen else self._certain(pair)
            if certain or result.status == PASSED:
                example = describe(self._catalog, pair.source, pair.destination, certain or pair.broken)
                if certain:
                    return Result(expectation, FAILED, example)
                creators = (each for each in self._catalog.unknowns if each.hides is Hides.PODS)
                remedy = remedy or self._blame([each for each in creators if each.namespace in {"", *unseen}])
                result = Result(expectation, UNKNOWN, example, remedy)
        return result

    def _pairs(
        self, expectation: Expectation, sources: Selection, destinations: Selection
    ) -> Iterator[_Pair]:
        """Yield the first pair that the expectation covers, and then those that may break it."""
        catalog, model = self._catalog, self._model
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
        for destination, ports in destinations.items():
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
        by_name, external = not covered & UNNAMED, covered <= self._catalog.external_services
        possible = covered.for_some(dimensions.is_label)
        if not (by_name or external):  # an unknown address may also be outside the expectation's CIDR
            possible = possible.for_some(address_of(SOURCE, DESTINATION))
            possible &= self._addresses(source, destination)

        def regardless_of(unknown: Callable[[Dimension], bool]) -> ConnectionSet:
            return certain - (possible - certain).for_some(unknown)

        if not (certain := regardless_of(dimensions.is_tie)):
            return (
                certain,
                "rules with the same tier and priority disagree: give the policies different priorities",
            )
        if not (certain := regardless_of(dimensions.is_label)):
            names = " or ".join(
                sorted({source.namespace, destination.namespace}.intersection(self._catalog.unlabeled))
            )
            return certain, f"the labels of Namespace {names} are not known: add its manifest with --from"
        if external:
            endpoint = address_of(DESTINATION)
            if not (certain := regardless_of(lambda each: endpoint(each) or each == dimensions.PORT)):
                return certain, _ENDPOINTS
        for role, member in ((SOURCE, source), (DESTINATION, destination)):
            if member != OTHER_ADDRESSES and not (certain := regardless_of(address_of(role))):
                key = CIDR_KEYS.get(member.kind)
                remedy = f"set or narrow {key} in this file" if key else "add its manifest, or except it"
                return certain, f"the address of {in_words(member, one=True)} is not known: {remedy}"
        if not (certain := regardless_of(lambda each: each == dimensions.PORT_NAME)):
            name = in_words(destination, one=True)
            return certain, f"the ports of {name} are not known: name the port, or add a manifest"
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
