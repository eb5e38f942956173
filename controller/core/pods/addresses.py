"""Decide which Pod owns an address that two Pods have."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import NamedTuple

from apis.addresses import AddressError, IPNetwork, from_bytes, parse_cidr
from apis.kubernetes.core import Node
from controller.core.informers.inputs import Key


class Standing(NamedTuple):
    """The strength of a Pod's title to an address. A greater one wins."""

    in_own_cidr: bool
    alive: bool  # according to the Kubernetes API
    reported: bool  # by kubelet, and not only announced


class AddressOwners:
    """Indexes Pods by address (16 bytes), and knows each Node's Pod CIDRs."""

    def __init__(self) -> None:
        self.owners: dict[bytes, Key] = {}
        self.moved: set[bytes] = set()  # taken or released in the current batch
        self.unreported: set[Key] = set()
        self.cidrs: dict[str, list[IPNetwork]] = {}  # has an entry for every Node

    def node_changed(self, name: str, node: Node | None) -> None:
        if node is None:
            self.cidrs.pop(name, None)
            return
        self.cidrs[name] = []
        for text in node.spec.pod_cidrs or (node.spec.pod_cidr,):
            with suppress(AddressError):
                self.cidrs[name].append(parse_cidr(text).network)

    def cidr_of(self, node: str, address: bytes) -> IPNetwork | None:
        """Return the Node's Pod CIDR that contains the address, if any."""
        ip = from_bytes(address)
        return next((cidr for cidr in self.cidrs.get(node, ()) if ip in cidr), None)

    def rivals(self, key: Key, addresses: Iterable[bytes]) -> dict[Key, bytes]:
        """Return the other Pods that own any of the addresses, each with one such address."""
        return {owner: each for each in addresses if (owner := self.owners.get(each, key)) != key}

    def move(self, key: Key, before: Collection[bytes], after: Collection[bytes]) -> None:
        """Replace a Pod's addresses."""
        self.moved |= set(before) ^ set(after)
        for address in before:
            if address not in after and self.owners.get(address) == key:
                del self.owners[address]
        for address in after:
            self.owners.setdefault(address, key)
