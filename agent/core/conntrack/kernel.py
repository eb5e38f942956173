"""The kernel's conntrack table, which has the host's entries and those of the kernel datapath."""

from __future__ import annotations

import asyncio
import errno
import struct
from collections import defaultdict
from collections.abc import AsyncGenerator, Collection, Sequence
from itertools import islice

from agent.core.conntrack.entries import Entry
from agent.datapath.pipeline.registers import ENDED_MARK
from agent.host import conntrack
from agent.host.conntrack_layout import Layout, Path
from agent.host.netlink_framing import NESTED, attribute, malformed

DATAGRAMS = 32  # that a thread fetches

# The fields of Entry in order, then the type and code of ICMP.
_FORMATS: dict[Path, str] = {
    (18,): "H", (1, 2, 1): "B", (1, 1, 1): "s", (1, 2, 2): "H", (1, 1, 2): "s", (1, 2, 3): "H",
    (2, 1, 1): "s", (2, 2, 2): "H", (2, 1, 2): "s", (8,): "I", (3,): "I", (4, 1, 1): "B", (22,): "s",
    (1, 2, 5): "B", (1, 2, 6): "B",
}  # fmt: skip
_ALIASES: dict[Path, Path] = {
    (1, 1, 3): (1, 1, 1), (1, 1, 4): (1, 1, 2), (2, 1, 3): (2, 1, 1), (2, 1, 4): (2, 1, 2),  # IPv6
    (1, 2, 4): (1, 2, 2), (1, 2, 7): (1, 2, 2), (1, 2, 8): (1, 2, 5), (1, 2, 9): (1, 2, 6),  # ICMP
}  # fmt: skip
_LENGTH = struct.Struct("=I").unpack_from
_ENDED = b"".join(
    attribute(kind, ENDED_MARK.mask.to_bytes(4)) for kind in (conntrack.MARK, conntrack.MARK_MASK)
)


class _Parser(Layout):
    def __init__(self, message: bytes) -> None:
        super().__init__(message, _FORMATS, _ALIASES)
        self._unpack, self._order = self.picker(list(_FORMATS)[:-2])
        self._unpack_icmp, self._order_icmp = self.picker(list(_FORMATS)[-2:])

    def read(self, data: bytes, offset: int) -> Entry:
        entry = Entry(*self._order(self._unpack(data, offset)))
        if not entry.port:
            entry.port = int.from_bytes(self._order_icmp(self._unpack_icmp(data, offset)))
        return entry


class KernelTable:
    def __init__(self) -> None:
        self._parsers: defaultdict[int, list[_Parser]] = defaultdict(list)  # by the message's length

    async def scan(self, addresses: Collection[bytes] = ()) -> AsyncGenerator[list[Entry], None]:
        with conntrack.connect() as sock:
            dump = conntrack.dump(sock)
            while datagrams := await asyncio.to_thread(lambda: list(islice(dump, DATAGRAMS))):
                for data in datagrams:
                    if not addresses or any(each in data for each in addresses):
                        yield self._read(data)

    def find(self, entry: Entry, zone: int) -> Entry | None:
        """Return the entry in ``zone`` whose replies are those of ``entry``. Does not block."""
        replies = entry.protocol, entry.destination, entry.port, entry.source, entry.source_port
        with conntrack.connect() as sock:
            message = conntrack.lookup(sock, entry.version, conntrack.encode_tuple(*replies), zone)
        return self._read(message)[0] if message else None

    async def delete(self, entries: Sequence[Entry]) -> int:
        return _execute(conntrack.Operation.DELETE, entries)

    async def mark_ended(self, entries: Sequence[Entry]) -> None:
        _execute(conntrack.Operation.UPDATE, entries, _ENDED)

    def _read(self, data: bytes) -> list[Entry]:
        entries, offset, size = [], 0, len(data)
        while offset < size:
            (length,) = _LENGTH(data, offset)
            if not conntrack.HEADERS < length <= size - offset:
                raise malformed()
            for parser in self._parsers[length]:
                if parser.fits(data, offset):
                    break
            else:
                self._parsers[length].append(parser := _Parser(data[offset : offset + length]))
            entries.append(parser.read(data, offset))
            offset += length
        return entries


def _execute(operation: conntrack.Operation, entries: Sequence[Entry], more: bytes = b"") -> int:
    errors = conntrack.execute((operation, entry.version, _name(entry) + more) for entry in entries)
    for code in set(errors.values()) - {errno.ENOENT}:
        raise OSError(code, f"the kernel refuses to {operation.name.lower()} a conntrack entry")
    return len(entries) - len(errors)


def _name(entry: Entry) -> bytes:
    original = attribute(conntrack.ORIGINAL | NESTED, conntrack.encode_tuple(*entry.key[1:]))
    return original + (attribute(conntrack.ZONE, entry.zone.to_bytes(2)) if entry.zone else b"")
