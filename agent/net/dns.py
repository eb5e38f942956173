"""Parse the addresses in DNS responses, and build DNS queries."""

from __future__ import annotations

import functools
import ipaddress
import re
import struct
from dataclasses import dataclass

from agent.net.model import IPAddress

A, AAAA, IN = 1, 28, 1
_SIZES = {A: 4, AAAA: 16}
_VERSIONS = {A: 4, AAAA: 6}
_STATEMENTS = (0, 3)  # NOERROR, NXDOMAIN
_RESPONSE, _TRUNCATED, _RECURSION = 0x8000, 0x0200, 0x0100
_HEADER = struct.Struct("!HHHHHH")
HEADER_SIZE = _HEADER.size
_RECORD = struct.Struct("!HHIH")
MAX_NAME = 255
MAX_RECORDS = 65535
_UNUSUAL = re.compile(rb"[^!-~]|[.\\]")  # bytes to escape in a label, including a literal dot
_address = functools.lru_cache(maxsize=4096)(ipaddress.ip_address)  # most responses repeat earlier ones


class NotDNS(ValueError):
    """The input is not a usable DNS response or domain name."""


@dataclass(frozen=True, slots=True)
class Answer:
    """A DNS response. ``name``: the queried name, lowercase, without the final dot. ``version``: the queried
    IP version (0 for other record types). ``addresses``: TTL in seconds by address. ``cut``: truncated.
    """

    number: int
    name: str
    version: int
    addresses: dict[IPAddress, int]
    cut: bool = False
    ofport: int = 0  # of the Pod that receives an intercepted response


def read(message: bytes, *, partly: bool = False, ofport: int = 0, max_records: int = MAX_RECORDS) -> Answer:
    """Parse a DNS response. With ``partly``, accept a truncated message and keep its complete records. Raises
    NotDNS, also for a server failure, which carries no information about the name.
    """
    try:
        number, flags, questions, answers, _, _ = _HEADER.unpack_from(message)
        if not flags & _RESPONSE or questions != 1:
            raise NotDNS("this is no answer to one question")
        if flags & 15 not in _STATEMENTS:
            raise NotDNS(f"the server failed with code {flags & 15}")
        name, offset = _name(message, _HEADER.size)
        version = _VERSIONS.get(message[offset] << 8 | message[offset + 1], 0)
        offset += 4
    except (struct.error, IndexError):
        raise NotDNS("the message ends inside of its question") from None
    found: dict[IPAddress, int] = {}
    cut = bool(flags & _TRUNCATED)
    for _ in range(min(answers, max_records)):
        try:
            offset = _skip_name(message, offset)
            kind, family, ttl, length = _RECORD.unpack_from(message, offset)
            offset += _RECORD.size
            data = message[offset : offset + length]
            if len(data) < length:
                raise IndexError
        except (struct.error, IndexError):
            if partly or cut:
                return Answer(number, name, version, found, True, ofport)
            raise NotDNS("the message ends inside of an answer") from None
        offset += length
        if family == IN and _SIZES.get(kind) == length:
            found[_address(data)] = ttl if ttl < 1 << 31 else 0  # RFC 2181, 8
    return Answer(number, name, version, found, cut, ofport)


def _name(message: bytes, offset: int) -> tuple[str, int]:
    """Return the queried name (never compressed) and the offset after it. Raises IndexError, NotDNS."""
    labels: list[str] = []
    start = offset
    while length := message[offset]:
        if length > 63 or offset - start > MAX_NAME:
            raise NotDNS("the question has no name")
        labels.append(_text(message[offset + 1 : offset + 1 + length]))
        offset += 1 + length
    return ".".join(labels).lower(), offset + 1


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
