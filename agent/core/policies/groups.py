"""Groups of all kinds, with their members stored as encoded protobuf.

A group can have 100,000 members, and a Node needs little more than their addresses. Only a member's identity
and addresses are extracted; the rest is decoded on demand (named ports, the local API). A patch takes time
proportional to its size, plus fast dictionary copies.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Container, Iterable, Iterator
from functools import lru_cache

import msgspec
from google.protobuf.message import DecodeError

from agent.core.policies.objects import Member, NamedPort, Policy
from agent.net.model import IPAddress
from apis import envelope
from apis.controlplane import v1beta2_pb2 as pb
from runtime import log

logger = log.get(__name__)

_V4_MAPPED = b"\0" * 10 + b"\xff\xff"

# Tags of GroupMember's fields: number << 3 | 2.
_IPS, _PORTS, _NODE = 0x1A, 0x22, 0x2A

Counts = dict[IPAddress, int]  # address → how many members have it (for a moment it can be two)


def address(raw: bytes) -> IPAddress:
    """Decode 4 or 16 bytes of a Go net.IP, unmapping IPv4-mapped addresses. Raises ValueError."""
    if len(raw) == 16:
        if raw.startswith(_V4_MAPPED):
            return ipaddress.IPv4Address(int.from_bytes(raw[12:], "big"))  # faster than from bytes
        return ipaddress.IPv6Address(raw)
    if len(raw) == 4:
        return ipaddress.IPv4Address(raw)
    raise ValueError(f"an address has 4 or 16 bytes, not {len(raw)}")


def split(raw: bytes) -> tuple[bytes, list[IPAddress]]:
    """Return a member's identity and its addresses. Raises EnvelopeError for an invalid message.

    The identity is the object reference plus the addresses (as upstream, only the addresses for a Node).
    Fields are encoded in numeric order, so it is the prefix before ``ports`` and ``node``.
    """
    at, end = 0, len(raw)
    ips: list[IPAddress] = []
    while at < end:
        tag = raw[at]
        if tag in (_PORTS, _NODE):
            break
        length, start = raw[at + 1] if at + 1 < end else 0x80, at + 2
        if length >= 0x80:
            length, start = envelope.read_varint(raw, at + 1)
        if tag & 7 != 2 or length > end - start:
            raise envelope.EnvelopeError("a group member is not a valid protobuf message")
        at = start + length
        if tag == _IPS:
            try:
                ips.append(address(raw[start:at]))
            except ValueError as error:
                logger.warning("A group member has an address that is left out: %s", error)
    return raw[:at], ips


def check_text(*texts: str) -> None:
    """Raise ValueError if a string field is not UTF-8, in which case protobuf returns it as bytes."""
    try:
        "".join(texts)
    except TypeError:
        raise ValueError("it has text that is not UTF-8") from None


@lru_cache(maxsize=1024)  # every rule decodes its target Pods
def decode(raw: bytes) -> Member:
    """Fully decode a member. An invalid one is logged and matches nothing."""
    try:
        return _decode(pb.GroupMember.FromString(raw))
    except (DecodeError, ValueError) as error:
        logger.warning("A group member cannot be read: %s", error)
        return Member("Unreadable", "", "")


def _decode(message: pb.GroupMember) -> Member:
    if message.HasField("pod"):
        kind, namespace, name = "Pod", message.pod.namespace, message.pod.name
    elif message.HasField("externalEntity"):
        entity = message.externalEntity
        kind, namespace, name = "ExternalEntity", entity.namespace, entity.name
    elif message.HasField("service"):
        kind, namespace, name = "Service", message.service.namespace, message.service.name
    else:
        kind, namespace, name = "Node", "", message.node.name
    ips = tuple(address(ip) for ip in message.ips if len(ip) in (4, 16))
    ports = tuple(NamedPort(port.name, port.protocol or "TCP", port.port) for port in message.ports)
    check_text(namespace, name, *(port.name for port in ports), *(port.protocol for port in ports))
    return Member(kind, namespace, name, ips, ports)


class Group(msgspec.Struct, frozen=True):
    """One version of a group. ``members`` maps each member's identity to its encoded message."""

    name: str
    uid: str
    members: dict[bytes, bytes]
    addresses: dict[tuple[int, bytes], Counts]  # by IP family and encoded named ports

    def decoded(self) -> Iterator[Member]:
        return map(decode, self.members.values())

    def by_ports(self, families: Container[int]) -> Iterator[tuple[Member, Counts]]:
        """Yield the addresses grouped by named ports, each with a stub member that holds those ports."""
        return ((decode(ports), ips) for (family, ports), ips in self.addresses.items() if family in families)


class GroupPatch(msgspec.Struct, frozen=True):
    """The encoded members added to and removed from a group since its last event."""

    name: str
    added: tuple[bytes, ...]
    removed: tuple[bytes, ...]


Object = Group | Policy


def make(name: str, uid: str, members: Iterable[bytes]) -> Group:
    """Build a group from encoded members. Raises EnvelopeError."""
    group = Group(name, uid, {}, {})
    for raw in members:
        _insert(group, raw)
    return group


def patched(old: Group, patch: GroupPatch) -> Group:
    """Return a patched copy of the group. Additions are applied before removals."""
    group = Group(
        old.name,
        old.uid,
        old.members.copy(),
        {sort: counts.copy() for sort, counts in old.addresses.items()},
    )
    for raw in patch.added:
        _insert(group, raw)
    for raw in patch.removed:
        _remove(group, *split(raw))
    return group


def _insert(group: Group, raw: bytes) -> None:
    key, ips = split(raw)
    if key in group.members:  # its ports may have changed
        _uncount(group, key, ips)
    group.members[key] = raw
    for ip in ips:
        counts = group.addresses.setdefault((ip.version, _ports(raw, key)), {})
        counts[ip] = counts.get(ip, 0) + 1


def _remove(group: Group, key: bytes, ips: list[IPAddress]) -> None:
    if key in group.members:
        _uncount(group, key, ips)
        del group.members[key]


def _uncount(group: Group, key: bytes, ips: list[IPAddress]) -> None:
    for ip in ips:
        sort = (ip.version, _ports(group.members[key], key))
        counts = group.addresses[sort]
        counts[ip] -= 1
        if not counts[ip]:
            del counts[ip]
        if not counts:
            del group.addresses[sort]


def _ports(raw: bytes, key: bytes) -> bytes:
    """Return the bytes after a member's identity if it has named ports, otherwise empty bytes."""
    rest = raw[len(key) :]
    return rest if rest and rest[0] == _PORTS else b""
