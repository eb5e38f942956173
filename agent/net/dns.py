"""Parse the addresses in DNS responses, and build DNS queries."""

from __future__ import annotations

import functools
import ipaddress
import re
import struct
from dataclasses import dataclass, field

from agent.net.model import IPAddress

A, CNAME, AAAA, IN = 1, 5, 28, 1
_SIZES = {A: 4, AAAA: 16}
_VERSIONS = {A: 4, AAAA: 6}
_STATEMENTS = (0, 3)  # NOERROR, NXDOMAIN
_RESPONSE, _TRUNCATED, _RECURSION = 0x8000, 0x0200, 0x0100
_HEADER = struct.Struct("!HHHHHH")
HEADER_SIZE = _HEADER.size
_RECORD = struct.Struct("!HHIH")
MAX_NAME = 255
MAX_RECORDS = 65535
MAX_ALIASES = 32  # CNAME records that are followed; resolvers give up earlier
MAX_ALIAS_ADDRESSES = 8192  # of all aliases together, which bounds the time for one response
_UNUSUAL = re.compile(rb"[^!-~]|[.\\]")  # bytes to escape in a label, including a literal dot
_address = functools.lru_cache(maxsize=4096)(ipaddress.ip_address)  # most responses repeat earlier ones


class NotDNS(ValueError):
    """The input is not a usable DNS response or domain name."""


@dataclass(frozen=True, slots=True)
class Answer:
    """A DNS response. ``name``: the queried name, lowercase, without the final dot. ``version``: the queried
    IP version (0 for other record types). ``addresses``: TTL in seconds by address. ``cut``: truncated.

    ``aliases`` has the same addresses for each further name along the CNAME chain. A name's TTL is the lowest
    of the records that lead from it to the address.
    """

    number: int
    name: str
    version: int
    addresses: dict[IPAddress, int]
    cut: bool = False
    ofport: int = 0  # of the Pod that receives an intercepted response
    aliases: dict[str, dict[IPAddress, int]] = field(default_factory=dict)


def read(message: bytes, *, partly: bool = False, ofport: int = 0, max_records: int = MAX_RECORDS) -> Answer:
    """Parse a DNS response. With ``partly``, accept a truncated message and keep its complete records. Raises
    NotDNS, also for a server failure, which carries no information about the name.

    Records are ignored unless they belong to the queried name or to its CNAME chain.
    """
    try:
        number, flags, questions, answers, _, _ = _HEADER.unpack_from(message)
        if not flags & _RESPONSE or questions != 1:
            raise NotDNS("this is no answer to one question")
        if flags & 15 not in _STATEMENTS:
            raise NotDNS(f"the server failed with code {flags & 15}")
        if message[_HEADER.size] >= 192:
            raise NotDNS("the question has no name")
        names: dict[int, str] = {}
        name, offset = _name(message, _HEADER.size, names), _skip_name(message, _HEADER.size)
        version = _VERSIONS.get(message[offset] << 8 | message[offset + 1], 0)
        offset += 4
    except (struct.error, IndexError):
        raise NotDNS("the message ends inside of its question") from None
    found: dict[str, dict[IPAddress, int]] = {}
    targets: dict[str, tuple[str, int]] = {}  # of the CNAME records, with their TTLs
    cut = bool(flags & _TRUNCATED)
    for _ in range(min(answers, max_records)):
        try:
            owner, offset = offset, _skip_name(message, offset)
            kind, family, ttl, length = _RECORD.unpack_from(message, offset)
            offset += _RECORD.size
            data = message[offset : offset + length]
            if len(data) < length:
                raise IndexError
            ttl = ttl if ttl < 1 << 31 else 0  # RFC 2181, 8
            if family == IN and _SIZES.get(kind) == length:
                found.setdefault(_name(message, owner, names), {})[_address(data)] = ttl
            elif family == IN and kind == CNAME:
                targets.setdefault(_name(message, owner, names), (_name(message, offset, names), ttl))
        except (struct.error, IndexError):
            if not (partly or cut):
                raise NotDNS("the message ends inside of an answer") from None
            cut = True
            break
        offset += length
    addresses, aliases = _follow(name, targets, found)
    return Answer(number, name, version, addresses, cut, ofport, aliases)


def _follow(
    name: str, targets: dict[str, tuple[str, int]], found: dict[str, dict[IPAddress, int]]
) -> tuple[dict[IPAddress, int], dict[str, dict[IPAddress, int]]]:
    """Follow the CNAME records from ``name``. Return its addresses, and those of the names that follow it."""
    chain: dict[str, int] = {}  # the owners of the CNAME records, with their TTLs
    while name not in found and name in targets and name not in chain and len(chain) < MAX_ALIASES:
        target, chain[name] = targets[name]
        name = target
    addresses = found.get(name, {})
    aliases: dict[str, dict[IPAddress, int]] = {}
    lowest = 1 << 31
    for owner, ttl in reversed(chain.items()):
        if (len(aliases) + 1) * len(addresses) <= MAX_ALIAS_ADDRESSES:
            aliases[name] = _capped(addresses, lowest)
        name, lowest = owner, min(lowest, ttl)
    return _capped(addresses, lowest), aliases


def _capped(addresses: dict[IPAddress, int], longest: int) -> dict[IPAddress, int]:
    if max(addresses.values(), default=0) <= longest:
        return addresses
    return {address: min(ttl, longest) for address, ttl in addresses.items()}


def _name(message: bytes, offset: int, names: dict[int, str]) -> str:
    """Return the possibly compressed name at ``offset``. Raises IndexError, NotDNS.

    ``names`` caches the message's names by offset, so that no label is read twice.
    """
    path: list[int] = []  # the offsets of its labels and pointers
    while offset not in names and (length := message[offset]):
        if 63 < length < 192 or len(path) > MAX_NAME:
            raise NotDNS("a name is malformed or points to itself")
        path.append(offset)
        offset = (length - 192) << 8 | message[offset + 1] if length >= 192 else offset + 1 + length
    name = names.get(offset, "")
    for offset in reversed(path):
        if (length := message[offset]) < 192:
            label = _text(message[offset + 1 : offset + 1 + length]).lower()
            name = f"{label}.{name}" if name else label
            if len(name) - 3 * name.count("\\") > MAX_NAME:  # an escaped byte has four characters
                raise NotDNS("a name is too long")
        names[offset] = name
    return name


def _text(label: bytes) -> str:
    """Escape a label as in zone files (RFC 1035, 5.1), because the bytes are untrusted and get displayed."""
    if not label.isalnum():
        label = _UNUSUAL.sub(lambda found: b"\\%03d" % found[0][0], label)
    return label.decode("ascii")


def _skip_name(message: bytes, offset: int) -> int:
    """Return the offset after a possibly compressed name. Raises IndexError."""
    while length := message[offset]:
        if length >= 192:
            return offset + 2
        offset += 1 + length
    return offset + 1


def question(number: int, name: str, kind: int) -> bytes:
    """Build a query for the addresses of a name. Raises NotDNS for an invalid name."""
    encoded = b""
    for label in name.rstrip(".").split("."):
        data = label.encode("ascii", "replace")
        if not 0 < len(data) < 64:
            raise NotDNS(f"{name!r} is no domain name")
        encoded += bytes((len(data),)) + data
    if len(encoded) >= MAX_NAME:
        raise NotDNS(f"{name!r} is longer than a domain name can be")
    return _HEADER.pack(number, _RECURSION, 1, 0, 0, 0) + encoded + struct.pack("!BHH", 0, kind, IN)
