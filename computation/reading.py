"""Read the fields that all kinds of policies and groups share: selectors, IP blocks and ports.

An invalid field raises `MalformedObject`, except that an invalid IP block is skipped with a warning, as
upstream does.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from apis.addresses import ANY_IPV4, ANY_IPV6, CIDR, AddressError, is_ipv4, parse_cidr
from apis.antrea.groups import Group
from apis.antrea.policies import AntreaPolicy
from apis.controlplane import wire
from apis.kubernetes.clusterpolicies import ClusterPolicy
from apis.kubernetes.networking import IPBlock, NetworkPolicy, NetworkPolicyPort
from apis.labels import LabelSelector, Selector, from_label_selector
from computation.errors import MalformedObject

Warn = Callable[[str], None]
Written = NetworkPolicy | AntreaPolicy | ClusterPolicy | Group

PROTOCOLS: Final = frozenset({"TCP", "UDP", "SCTP"})
ANY_ADDRESS: Final = (wire.ip_block(ANY_IPV4), wire.ip_block(ANY_IPV6))


def ignore_warning(message: str) -> None:
    """Discard a warning. This is the callback for callers that do not report warnings."""


def kind_of(written: Written) -> str:
    """Return the object's kind, for messages."""
    if isinstance(written, NetworkPolicy):
        return "NetworkPolicy"
    if isinstance(written, ClusterPolicy):
        return written.noun
    name = "Group" if isinstance(written, Group) else "NetworkPolicy"
    return f"Antrea {name}" if written.metadata.namespace else f"Cluster{name}"


def malformed(written: Written, field: str, problem: str) -> MalformedObject:
    return MalformedObject(
        kind_of(written), written.metadata.namespace, written.metadata.name, field, problem
    )


class SelectorCache:
    """Caches parsed selectors, which policies often repeat. The cache is cleared when it is full."""

    def __init__(self, limit: int = 4096) -> None:
        self._limit = limit
        self._encode = msgspec.msgpack.Encoder().encode
        self._known: dict[bytes, Selector] = {}

    def get(self, selector: LabelSelector, field: str) -> Selector:
        """Return the parsed selector. Raises SelectorError."""
        key = self._encode(selector)
        known = self._known.get(key)
        if known is None:
            known = from_label_selector(selector, field)
            assert known is not None
            if len(self._known) >= self._limit:
                self._known.clear()
            self._known[key] = known
        return known


def title_of(written: Written) -> str:
    """Return the object's kind and name, for the start of a warning."""
    return f"{kind_of(written)} " + "/".join(
        filter(None, (written.metadata.namespace, written.metadata.name))
    )


def encoded_block(written: Written, field: str, block: IPBlock, warn: Warn) -> bytes | None:
    """Return the encoded IP block, or warn and return None if it is invalid.

    An invalid ``except`` skips the whole block, which would otherwise allow too much. Agents cannot decode
    an IPv4-mapped range. As an exception to an IPv6 block it is omitted, because such addresses use IPv4.
    """
    try:
        cidr = parse_cidr(block.cidr)
        if cidr.is_mapped:
            raise AddressError(f"{block.cidr!r} is IPv4-mapped, and must be written as an IPv4 CIDR")
        excepted: list[CIDR] = [parse_cidr(each) for each in block.except_ or ()]
        if is_ipv4(cidr.address) and any(each.is_mapped for each in excepted):
            raise AddressError("an exception is IPv4-mapped, and must be written as an IPv4 CIDR")
    except AddressError as error:
        warn(f"{title_of(written)}: {field} was skipped: {error}")
        return None
    return wire.ip_block(cidr, [each for each in excepted if not each.is_mapped])


def encoded_port(written: Written, field: str, port: NetworkPolicyPort) -> bytes:
    """Return the encoded port or port range. Raises MalformedObject."""
    protocol = port.protocol or "TCP"
    if protocol not in PROTOCOLS:
        raise malformed(written, f"{field}.protocol", f"{protocol!r} is none of TCP, UDP and SCTP")
    check_ports(written, field, (("port", port.port), ("endPort", port.end_port)))
    return wire.service(protocol, port.port, port.end_port)


def check_ports(written: Written, field: str, ports: Iterable[tuple[str, int | str | None]]) -> None:
    """Raise MalformedObject for a port number outside 1 to 65535."""
    for name, number in ports:
        if isinstance(number, int) and not 0 < number < 65536:
            raise malformed(written, f"{field}.{name}", f"{number} is not between 1 and 65535")
