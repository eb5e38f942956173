"""Read other programs' nftables chains over netlink, and match packets against their rules.

The nft program is not used, because it can crash on tables that a newer version has written. The numbers are
those of linux/netfilter/nf_tables.h. All functions raise OSError.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from agent.host import netlink_framing as framing
from agent.host.firewall import verdicts
from agent.host.firewall.verdicts import Jump, Match, Packet, Rule, Verdict, both, is_uplink, negate
from agent.host.netlink_framing import Attributes

_FAMILIES = {"inet": 1, "ip": 2, "ip6": 10}
_HOOKS = {1: "input", 2: "forward", 3: "output"}
_PROTOCOLS = {"tcp": socket.IPPROTO_TCP, "udp": socket.IPPROTO_UDP, "gre": socket.IPPROTO_GRE}
_GET_TABLE, _GET_CHAIN, _GET_RULE, _GET_ELEMENTS, _GET_GENERATION = 0xA01, 0xA04, 0xA07, 0xA0D, 0xA10
_DORMANT = 1
_DROP, _CONTINUE, _JUMP, _GOTO, _RETURN = 0, -1, -3, -4, -5
_IIF, _OIF, _IIFNAME, _OIFNAME, _NFPROTO, _L4PROTO = 4, 5, 6, 7, 15, 16  # keys of meta
_STATE, _STATUS = 0, 2  # keys of ct
_NEW, _UNTRACKED = struct.pack("=I", 8), struct.pack("=I", 64)
_SOURCE_OFFSET = {4: 12, 6: 8}
_UPLINK_NAME, _UPLINK_INDEX = "name", "index"  # stand for register values that are only partly known

_Value = bytes | str | None


class BaseChain(NamedTuple):
    family: str
    table: str
    name: str
    hook: str
    drops_by_default: bool

    def drops(self, packet: Packet) -> bool:
        """Return whether this chain is certain to drop the packet."""
        return not self.count_verdicts(packet)[Verdict.ACCEPT]

    def count_verdicts(self, packet: Packet) -> Counter[Verdict]:
        """Count the rules that could accept or drop the packet."""
        if self.hook != packet.hook or self.family not in ("inet", family_of(packet.source.version)):
            return Counter([Verdict.ACCEPT])

        def match(chain: str) -> Iterator[Rule]:
            for rule in _request(_GET_RULE, self.family, self.table, chain):
                yield from _evaluate(self, rule.get(4, b""), packet)

        return verdicts.count_verdicts(self.name, self.drops_by_default, match)


def family_of(version: int) -> str:
    return "ip" if version == 4 else "ip6"


def generation() -> int:
    """Return a number that changes with every change of any table."""
    return _number(_request(_GET_GENERATION, "inet", dump=False)[0], 1)


def has_table(family: str, name: str) -> bool:
    """Return whether a table exists and is not dormant."""
    return any(not _number(table, 2) & _DORMANT for table in _request(_GET_TABLE, family, name, dump=False))


def fingerprint(family: str, table: str) -> int:
    """Return a number that changes with the rules of a table."""
    return hash(tuple((rule[3], rule.get(4)) for rule in _request(_GET_RULE, family, table)))


def regular_chains(family: str) -> list[tuple[str, str]]:
    """Return the table and the name of each chain that has no hook."""
    return [(_text(chain[1]), _text(chain[3])) for chain in _request(_GET_CHAIN, family) if 4 not in chain]


def base_chains() -> Iterator[BaseChain]:
    """Yield the input, forward and output chains of other programs' tables, except those for NAT."""
    for family in _FAMILIES:
        for chain in _request(_GET_CHAIN, family):
            if 4 in chain and (hook := _HOOKS.get(_number(framing.attributes(chain[4]), 1))):
                table = _text(chain[1])
                if (
                    table.partition("-")[0] != "antrea"
                    and _text(chain[7]) != "nat"
                    and has_table(family, table)
                ):
                    yield BaseChain(family, table, _text(chain[3]), hook, _number(chain, 5) == _DROP)


def _evaluate(chain: BaseChain, expressions: bytes, packet: Packet) -> Iterator[Rule]:
    """Yield the possible actions of one rule. Only the first register is followed."""
    match: Match = True
    value: _Value = None
    for expression in map(framing.attributes, framing.array(expressions)):
        name, data = _text(expression[1]), framing.attributes(expression.get(2, b""))
        if name in ("meta", "ct", "payload"):  # the parts of a concatenation go to further registers
            value = _load(name, data, packet) if _number(data, 1) == 1 else None
        elif name == "bitwise" and isinstance(value, bytes) and 4 in data and 5 in data:
            parts = zip(value, _constant(data[4]), _constant(data[5]), strict=False)
            value = bytes(byte & mask ^ xor for byte, mask, xor in parts)
        elif name == "cmp" and _number(data, 1) == 1 and _number(data, 2) in (0, 1):  # == and !=
            equal = _equals(value, _constant(data[3]))
            match = both(match, negate(equal) if _number(data, 2) else equal)
        elif name == "lookup":
            elements = list(_look_up(chain, _text(data[1]), value))
            if 3 not in data:  # a set
                found = any(equal for equal, _ in elements) or (None if elements else False)
                match = both(match, negate(found) if _number(data, 5) else found)
                continue
            for equal, result in elements:
                yield from _action(both(match, equal), result)
            match, value = both(match, None), None
        elif name == "immediate" and _number(data, 1) == 0:
            yield from _action(match, data[2])
        elif name in ("reject", "queue"):
            yield match, Verdict.DROP if name == "reject" else Verdict.ACCEPT
        elif name not in ("counter", "log"):
            match, value = both(match, None), None
        if match is False:
            return


def _load(name: str, data: Attributes, packet: Packet) -> _Value:
    key, version = _number(data, 2), packet.source.version
    if name == "ct":
        return {_STATE: _NEW if packet.tracked else _UNTRACKED, _STATUS: bytes(4)}.get(key)
    if name == "payload":  # the key is the header: 1 for IP, 2 for TCP or UDP
        fields = {} if packet.source.is_unspecified else {(1, _SOURCE_OFFSET[version]): packet.source.packed}
        if version == 4:
            fields[1, 9] = bytes([_PROTOCOLS[packet.protocol]])
        if packet.port:
            fields[2, 2] = packet.port.to_bytes(2)
        field, size = fields.get((key, _number(data, 3)), b""), _number(data, 4)
        return field[:size] if size <= len(field) else None
    values: Mapping[int, _Value] = {
        _IIF: None if packet.device else _UPLINK_INDEX,
        _OIF: _UPLINK_INDEX,
        _IIFNAME: packet.device.encode().ljust(16, b"\0") if packet.device else _UPLINK_NAME,
        _OIFNAME: _UPLINK_NAME,
        _NFPROTO: bytes([_FAMILIES[family_of(version)]]),
        _L4PROTO: bytes([_PROTOCOLS[packet.protocol]]),
    }
    if key == _IIF and packet.device:
        with suppress(OSError):
            return struct.pack("=I", socket.if_nametoindex(packet.device))
    return values.get(key)


def _equals(value: _Value, constant: bytes) -> Match:
    if isinstance(value, bytes):
        return value.startswith(constant) if len(constant) <= len(value) else None
    if value == _UPLINK_INDEX:
        return False if constant == struct.pack("=I", 1) else None  # lo
    return is_uplink(_text(constant)) if value == _UPLINK_NAME else None


def _look_up(chain: BaseChain, name: str, value: _Value) -> Iterator[tuple[Match, bytes]]:
    """Yield the match and the data of each element of a set or map that could contain the value."""
    messages = _request(_GET_ELEMENTS, chain.family, chain.table, name)
    elements = [framing.attributes(raw) for each in messages for raw in framing.array(each.get(3, b""))]
    exact = not any(_number(element, 3) for element in elements)  # intervals and catch-alls have flags
    for element in elements:
        if (equal := _equals(value, _constant(element[1])) if exact else None) is not False:
            yield equal, element.get(2, b"")


def _action(match: Match, data: bytes) -> Iterator[Rule]:
    verdict = framing.attributes(framing.attributes(data).get(2, b""))
    code = _number(verdict, 1) if verdict else _CONTINUE
    if code in (_JUMP, _GOTO):
        yield match, Jump(_text(verdict[2]), returns=code == _JUMP)
    elif code != _CONTINUE:
        yield match, {_DROP: Verdict.DROP, _RETURN: Verdict.RETURN}.get(code, Verdict.ACCEPT)


def _request(kind: int, family: str, *names: str, dump: bool = True) -> list[Attributes]:
    """Return the objects that ``names`` select: a table, and then a chain or set in it."""
    body = bytes([_FAMILIES[family], 0, 0, 0])
    for number, name in enumerate(names, 1):
        body += framing.attribute(number, name.encode("latin-1") + b"\0")
    found: list[Attributes] = []
    with framing.open_socket(framing.NETFILTER) as sock:
        sock.send(framing.message(kind, framing.REQUEST | (framing.DUMP if dump else framing.ACK), 1, body))
        while True:
            data = sock.recv(1 << 16)
            for offset, (length, reply, *_) in framing.headers(data):
                if reply not in (framing.DONE, framing.ERROR):
                    found.append(framing.attributes(data[offset + framing.HEADER.size + 4 : offset + length]))
                elif (code := framing.error_code(data, offset)) in (0, errno.ENOENT):
                    return found
                else:
                    raise OSError(code, f"cannot read nftables: {os.strerror(code)}")


def _number(attributes: Attributes, kind: int) -> int:
    return int.from_bytes(attributes.get(kind, b""), signed=True)


def _constant(data: bytes) -> bytes:
    return framing.attributes(data)[1]


def _text(data: bytes) -> str:
    return data.partition(b"\0")[0].decode("latin-1")
