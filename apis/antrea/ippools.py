"""IPPools, and the rules by which agents and the controller allocate their addresses."""

from __future__ import annotations

import ipaddress
import math
import socket
from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from apis.addresses import AddressError, IPAddress
from apis.ippools import PoolRange, parse

POOLS: Final = "ipam.antrea.io/ippools"  # on a Pod or Namespace
POD_IPS: Final = "ipam.antrea.io/pod-ips"  # on a Pod
ALLOWED_NAMESPACES: Final = "ipam.antrea.io/allowed-namespaces"  # on an IPPool
NAMESPACE_LIMIT: Final = "ipam.antrea.io/max-ips-per-namespace"  # on an IPPool
MAX_ALLOCATIONS: Final = 6000  # one object holds them all
MAX_BYTES: Final = 1_500_000  # etcd stores 1.5 MiB; the rest is for the last entry, releasedIPs and metadata
MAX_RELEASED: Final = 1024  # addresses in releasedIPs; at most 43 kB
ALLOCATED = "Allocated"
RESERVED = "Reserved"  # for a replica of a StatefulSet, whose Pod has had the address
PREALLOCATED = "Preallocated"  # for a replica whose Pod has not had it yet
# Sizes in JSON. The last two exclude the names of the Namespace and the StatefulSet.
_MAX_ENTRY_BYTES = 2000  # by which the last allocation can exceed the limit
_POD_OWNER_BYTES = 200  # with a container ID and a Node name of 63 characters
_RESERVATION_BYTES = 150  # with an IPv6 address


class PoolError(Exception):
    """An address cannot be allocated or released. The message is meant for the Pod's Events."""


class PoolExhausted(PoolError):
    """The pool has no free address, so the next pool may be tried."""


class _Struct(msgspec.Struct, rename="camel", frozen=True, omit_defaults=True, gc=False):
    pass


class PodOwner(_Struct, frozen=True):
    namespace: str = ""
    name: str = ""
    container_id: str = msgspec.field(name="containerID", default="")
    if_name: str = ""  # empty for the primary interface
    node_name: str = ""  # empty if upstream Antrea wrote the entry


class StatefulSetOwner(_Struct, frozen=True, omit_defaults=False):
    namespace: str = ""
    name: str = ""
    index: int = 0

    @property
    def name_bytes(self) -> int:
        return len(self.namespace) + len(self.name)


class AddressOwner(_Struct, frozen=True):
    pod: PodOwner | None = None
    stateful_set: StatefulSetOwner | None = None


class Allocation(_Struct, frozen=True):
    ip_address: str = ""
    phase: str = ""
    owner: AddressOwner = AddressOwner()


class IPRange(_Struct, frozen=True):
    cidr: str = ""
    start: str = ""
    end: str = ""


class SubnetInfo(_Struct, frozen=True):
    gateway: str = ""
    prefix_length: int = 0
    vlan: int = 0


class Spec(_Struct, frozen=True):
    ip_ranges: tuple[IPRange, ...] = ()
    subnet_info: SubnetInfo = SubnetInfo()

    def ranges(self) -> Iterator[PoolRange]:
        """Yield the valid ranges."""
        for written in self.ip_ranges:
            with suppress(AddressError):
                yield parse(written.cidr, written.start, written.end)


class Usage(_Struct, frozen=True, omit_defaults=False):
    total: int = 0
    used: int = 0


class Status(_Struct, frozen=True, omit_defaults=False):
    ip_addresses: tuple[Allocation, ...] = ()
    usage: Usage | None = None
    # Oldest first. Earlier releases neither read nor change it, because they write with a merge patch.
    released_ips: tuple[str, ...] | msgspec.UnsetType = msgspec.field(
        name="releasedIPs", default=msgspec.UNSET
    )


class Metadata(_Struct, frozen=True):
    name: str = ""
    namespace: str = ""
    uid: str = ""
    resource_version: str = ""
    annotations: dict[str, str] = {}


class IPPool(_Struct, frozen=True):
    metadata: Metadata
    spec: Spec = Spec()
    status: Status = Status()


def split_list(text: str) -> list[str]:
    """Return the distinct items of a comma-separated annotation, in order."""
    return list(dict.fromkeys(filter(None, map(str.strip, text.split(",")))))


def parse_limit(text: str) -> int:
    """Parse the value of the NAMESPACE_LIMIT annotation. Raises PoolError."""
    if not (text.isascii() and text.isdigit() and len(text) < 10):
        raise PoolError(f"the IPPool's annotation {NAMESPACE_LIMIT} is {text[:40]!r}: write a whole number")
    return int(text)


def _by_address(entries: Sequence[Allocation], family: int, node: str) -> dict[int, Allocation]:
    """Index the entries in their order. Malformed and repeated ones get negative keys, because an agent may
    not drop another Node's entry.

    An agent can insert an entry anywhere, but cannot name another Node in it. So an address belongs to the
    reader's own Pod, then to another Pod, and only then to a reservation.
    """

    def rank(entry: Allocation) -> int:
        pod = entry.owner.pod
        return 0 if pod is None else 2 if node and pod.node_name == node else 1

    keys: list[int] = []
    holders: dict[int, int] = {}  # the index of each address's entry
    for index, entry in enumerate(entries):
        keys.append(~index)
        try:
            number = int.from_bytes(socket.inet_pton(family, entry.ip_address))
        except (OSError, ValueError):
            continue
        if number not in holders or rank(entry) > rank(entries[holders[number]]):
            holders[number] = index
    for number, index in holders.items():
        keys[index] = number
    return dict(zip(keys, entries, strict=True))


class Allocations:
    """An editable copy of a pool's status. Addresses are integers, because a pool has thousands."""

    def __init__(self, pool: IPPool, node: str = "") -> None:
        """``node`` is the reader's Node, if it is an agent. Raises PoolError if the subnet is invalid."""
        self.pool, self.name = pool, pool.metadata.name
        subnet = pool.spec.subnet_info
        try:
            self.gateway = ipaddress.ip_address(subnet.gateway)
            network = ipaddress.ip_network((self.gateway, subnet.prefix_length), strict=False)
        except ValueError as error:
            raise PoolError(f"IPPool {self.name} has an invalid subnetInfo: {error}") from None
        family = socket.AF_INET if network.version == 4 else socket.AF_INET6
        self.entries = _by_address(pool.status.ip_addresses, family, node)
        self._released: dict[int, str] = {}  # oldest first; some may be allocated again
        for text in (pool.status.released_ips or ())[-MAX_RELEASED:]:
            with suppress(OSError, ValueError):
                self._released[int.from_bytes(socket.inet_pton(family, text))] = text
        spans = (each.given_out for each in pool.spec.ranges())
        self._ranges = [range(int(span.first), int(span.last) + 1) for span in spans if span is not None]
        self._unusable = {int(self.gateway), int(network[0])}
        if network.version == 4:
            self._unusable.add(int(network[-1]))
        self.overlaps: dict[range, str] = {}  # ranges of other pools, with their names

    def exclude_overlaps(self, pools: Iterable[IPPool]) -> None:
        """Stop allocating the addresses that another of ``pools`` also contains."""
        starts, stops = sorted(r.start for r in self._ranges), sorted(r.stop for r in self._ranges)
        for other in pools:
            if other.metadata.name == self.name:
                continue
            for each in other.spec.ranges():
                if (span := each.given_out) is not None and span.first.version == self.gateway.version:
                    numbers = range(int(span.first), int(span.last) + 1)
                    if bisect_right(stops, numbers.start) < bisect_left(starts, numbers.stop):
                        self.overlaps[numbers] = other.metadata.name

    def other_pool_with(self, number: int) -> str | None:
        return next((name for span, name in self.overlaps.items() if number in span), None)

    def address(self, number: int) -> IPAddress:
        return type(self.gateway)(number)

    def __contains__(self, ip: IPAddress) -> bool:
        number = int(ip)
        usable = ip.version == self.gateway.version and number not in self._unusable
        return usable and any(number in span for span in self._ranges)

    @property
    def total(self) -> int:
        unusable = sum(number in span for span in self._ranges for number in self._unusable)
        return sum(map(len, self._ranges)) - unusable

    @property
    def available(self) -> int:
        """The number of further allocations, if their names are as long as those of the present ones."""
        count = min(self.total, MAX_ALLOCATIONS) - len(self.entries)
        if self.entries:
            used = self._entry_bytes() + self._promised_bytes()
            count = min(count, math.ceil((self._byte_limit() - used) * len(self.entries) / used))
        return max(0, count)

    def _byte_limit(self) -> int:
        return MAX_BYTES - len(msgspec.json.encode((self.pool.metadata.annotations, self.pool.spec)))

    def _entry_bytes(self) -> int:
        return len(msgspec.json.encode(list(self.entries.values())))

    def _promised_bytes(self) -> int:
        """Return the size by which the reservations grow when their Pods start."""
        return sum(
            _POD_OWNER_BYTES + replica.name_bytes
            for entry in self.entries.values()
            if (replica := entry.owner.stateful_set) and not entry.owner.pod
        )

    def status(self) -> Status:
        released = tuple(self._released.values())[-MAX_RELEASED:] or self.pool.status.released_ips
        return Status(tuple(self.entries.values()), Usage(self.total, len(self.entries)), released)

    def check_access(self, namespace: str, count: int, replica: StatefulSetOwner | None = None) -> None:
        """Raise PoolError unless the Namespace may use the pool and take ``count`` more addresses.

        To reserve addresses for a StatefulSet, pass one of its replicas.
        """
        annotations = self.pool.metadata.annotations
        if ALLOWED_NAMESPACES in annotations and namespace not in split_list(annotations[ALLOWED_NAMESPACES]):
            raise PoolError(
                f"Namespace {namespace} may not use IPPool {self.name}: ask an administrator to add it to "
                f"the pool's annotation {ALLOWED_NAMESPACES}"
            )
        if count and NAMESPACE_LIMIT in annotations:
            limit = parse_limit(annotations[NAMESPACE_LIMIT])
            owners = (entry.owner.pod or entry.owner.stateful_set for entry in self.entries.values())
            if count + sum(owner.namespace == namespace for owner in owners if owner) > limit:
                raise PoolExhausted(
                    f"Namespace {namespace} may have {limit} addresses of IPPool {self.name}: delete Pods, "
                    f"or ask an administrator to raise the pool's annotation {NAMESPACE_LIMIT}"
                )
        if count and len(self.entries) + count > MAX_ALLOCATIONS:
            raise PoolExhausted(
                f"IPPool {self.name} is limited to {MAX_ALLOCATIONS} allocations: add another pool"
            )
        size = self._entry_bytes() + (self._promised_bytes() if count else 0)
        if replica is not None:
            size += count * (_RESERVATION_BYTES + _POD_OWNER_BYTES + 2 * replica.name_bytes)
        if size >= self._byte_limit() + (0 if count else _MAX_ENTRY_BYTES):
            raise PoolExhausted(
                f"IPPool {self.name} has reached the size limit of a Kubernetes object with "
                f"{len(self.entries)} allocations: add another pool"
            )

    def find_free(self, count: int = 1, excluded: Collection[int] = ()) -> range:
        """Return the ``count`` consecutive addresses that have been free longest. Raises PoolExhausted.

        A Node that is cut off may still have a released address as a Service's endpoint.
        """
        released = list(self._released)

        def reusing(oldest: int) -> range:
            return self._first_free(count, {*excluded, *released[oldest:]})

        if reusing(len(released)):
            return reusing(0) or reusing(bisect_left(range(len(released)), 1, key=lambda n: len(reusing(n))))
        remedy = "add a range to it"
        if self.overlaps:
            remedy += f", or delete IPPool {min(self.overlaps.values())}, which overlaps it"
        raise PoolExhausted(f"failed to allocate IP: Pool {self.name} is exhausted: {remedy}")

    def _first_free(self, count: int, excluded: Collection[int]) -> range:
        """Return the first ``count`` consecutive free addresses, or an empty range."""
        for span in self._ranges:
            first = span.start
            for number in span:
                taken = number in self.entries or number in self._unusable or number in excluded
                if taken or self.other_pool_with(number):
                    first = number + 1
                elif number + 1 - first == count:
                    return range(first, number + 1)
        return range(0)

    def preallocate(self, number: int, replica: StatefulSetOwner) -> None:
        """Reserve a free address for a replica that has no Pod yet."""
        self.entries[number] = Allocation(
            str(self.address(number)), PREALLOCATED, AddressOwner(None, replica)
        )

    def assign(self, number: int, pod: PodOwner | None, stateful_set: StatefulSetOwner | None) -> None:
        """Set the owners of an address. Without any, the address becomes free."""
        if number < 0 or not (pod or stateful_set):
            if self.entries.pop(number).phase != PREALLOCATED and number >= 0:
                self._released.pop(number, None)
                self._released[number] = str(self.address(number))
        else:
            owner = AddressOwner(pod, stateful_set)
            self.entries[number] = Allocation(
                str(self.address(number)), ALLOCATED if pod else RESERVED, owner
            )
