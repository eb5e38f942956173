"""Find overlaps between address ranges. The functions do no I/O, and may run in a thread."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from apis.addresses import AddressError
from apis.ippools import DisjointRanges, PoolRange, parse
from apis.kubernetes.core import Node


class Owned(NamedTuple):
    """A range, with a phrase such as "Pod CIDR 10.0.0.0/24 of Node a"."""

    description: str
    range: PoolRange


class NodeRanges(NamedTuple):
    pod_cidrs: tuple[str, ...]
    addresses: tuple[str, ...]

    @classmethod
    def of(cls, node: Node) -> NodeRanges:
        # Some cloud providers list all devices' addresses, also a Pod gateway's, after the primary ones.
        listed = (each for each in reversed(node.status.addresses or ()) if each.type.endswith("IP"))
        primary = {(each.type, ":" in each.address): each.address for each in listed}
        return cls(node.spec.pod_cidrs or (node.spec.pod_cidr,), tuple(sorted(set(primary.values()))))


def described(noun: str, cidrs: Iterable[str], owner: str = "") -> Iterator[Owned]:
    """Yield the valid CIDRs with their descriptions."""
    for cidr in filter(None, cidrs):
        with suppress(AddressError):
            yield Owned(f"{noun} {cidr}{owner and f' of {owner}'}", parse(cidr, "", ""))


def pod_cidrs(nodes: Mapping[str, NodeRanges], named: bool = True) -> Iterator[Owned]:
    for name in sorted(nodes):
        yield from described("Pod CIDR", nodes[name].pod_cidrs, f"Node {name}" if named else "a Node")


def node_addresses(nodes: Mapping[str, NodeRanges]) -> Iterator[Owned]:
    for name in sorted(nodes):
        for address in nodes[name].addresses:
            with suppress(AddressError):
                yield Owned(f"address {address} of Node {name}", parse("", address, address))


def pool_ranges(kind: str, pools: Mapping[str, Iterable[PoolRange]]) -> Iterator[Owned]:
    for name in sorted(pools):
        yield from (Owned(f"range {each.text} of {kind} {name}", each) for each in pools[name])


def overlaps(subjects: Iterable[Owned], others: Iterable[Owned]) -> Iterator[str]:
    """Describe overlaps, at most one for each subject and each of ``others``."""
    index, descriptions = DisjointRanges(), {}
    for subject in subjects:
        if index.overlapping(subject.range) is None:
            index.add(subject.range)
            descriptions[subject.range] = subject.description
    for other in others if descriptions else ():
        found = index.overlapping(other.range)
        if found is not None and (description := descriptions.pop(found, None)):
            yield f"{description} overlaps the {other.description}"
