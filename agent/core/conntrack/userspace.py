"""The conntrack table of the userspace datapath, which ovs-vswitchd lists as text."""

from __future__ import annotations

import functools
import socket
import struct
import sys
from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from contextlib import aclosing
from pathlib import Path

from msgspec.structs import replace

from agent.core.conntrack.entries import ANSWERED, CLOSED, ESTABLISHED, SYN_SENT, Entry
from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec import messages
from agent.datapath.openflow.packetins import Send
from agent.datapath.pipeline import conntrack_dump, unixctl
from agent.datapath.pipeline.registers import ENDED_MARK
from agent.net.frame import frame, tcp_header
from agent.net.protocols import PROTO_ICMP, PROTO_ICMPV6, PROTO_TCP, PROTO_UDP

_ICMP = (PROTO_ICMP, PROTO_ICMPV6)
_STATES = {"": 0, "SYN_SENT": SYN_SENT} | dict.fromkeys(("CLOSED", "TIME_WAIT", "FIN_WAIT_2"), CLOSED)
_ECHO_REPLY = 129 << 8
_MAC = bytes.fromhex("020000000001")


class UserspaceTable:
    """``control`` returns the control socket of ovs-vswitchd, and ``send`` sends it an OpenFlow message."""

    def __init__(self, control: Callable[[], Path], send: Send = lambda _: False) -> None:
        self._control = control
        self._send = send

    async def scan(self, addresses: Collection[bytes] = ()) -> AsyncGenerator[list[Entry], None]:
        texts = [f"={_text(each)},".encode() for each in addresses]
        try:
            command = unixctl.lines(self._control(), "dpctl/dump-conntrack", unixctl.USERSPACE)
            async with aclosing(command) as dump:
                async for lines in dump:
                    wanted = (line for line in lines if not texts or any(text in line for text in texts))
                    yield [entry for entry in map(_read, wanted) if entry is not None]
        except unixctl.UnixctlError as error:
            raise OSError(str(error)) from error

    async def delete(self, entries: Sequence[Entry]) -> int:
        deleted = 0
        for entry in entries:
            if entry.protocol == PROTO_ICMPV6:
                # The command aborts Open vSwitch 3.1. A forced commit in reverse deletes the entry, and an
                # echo reply cannot create another.
                kind = _ECHO_REPLY | entry.port & 0xFF
                reply = replace(entry, source=entry.responder, destination=entry.reply_to, port=kind)
                self._commit(reply, a.ct(entry.zone, commit=True, force=True))
            elif entry.protocol == 0:  # the command would take it for any protocol
                await self.mark_ended([entry])
            else:
                deleted += await self._flush(entry)
        return deleted

    async def mark_ended(self, entries: Sequence[Entry]) -> None:
        """Commit a packet of each connection with the mark, because no command changes an entry."""
        for entry in entries:
            self._commit(entry, a.ct(entry.zone, commit=True, execute=ENDED_MARK.load(1)))

    async def _flush(self, entry: Entry) -> bool:
        try:
            # Without the datapath's name, which Open vSwitch 3.1 would take for a part of the tuple.
            await unixctl.call(self._control(), "dpctl/flush-conntrack", f"zone={entry.zone}", _tuple(entry))
        except unixctl.Refusal:  # the entry is gone
            return False
        except unixctl.UnixctlError as error:
            raise OSError(str(error)) from error
        return True

    def _commit(self, entry: Entry, action: bytes) -> None:
        if not self._send(
            lambda xid: messages.packet_out(xid, _packet(entry), action, m.in_port(a.CONTROLLER))
        ):
            raise OSError("ovs-vswitchd is disconnected or busy")


def _read(line: bytes) -> Entry | None:
    key, _, rest = line.partition(b",zone=")
    if not rest or (found := conntrack_dump.TUPLES.match(key)) is None:
        return None
    name, source, destination, first, second, third, responder, reply_to, responder_port = found.group(
        1, 2, 3, 4, 5, 6, 7, 8, 10
    )
    zone, mark, status, state, labels = _details(rest)
    packed = conntrack_dump.packed
    ports = (int(second), int(third)) if first is None else (int(first), int(second) << 8 | int(third))
    return Entry(
        zone, conntrack_dump.protocol(name), packed(source), ports[0], packed(destination), ports[1],
        packed(responder), int(responder_port), packed(reply_to), mark, status, state, labels,
    )  # fmt: skip


@functools.lru_cache(4096)
def _details(rest: bytes) -> tuple[int, int, int, int, bytes]:
    """Return the zone, mark, status, TCP state and labels. Only for TCP does the text show an answer."""
    zone, mark, labels, name = conntrack_dump.details(rest)
    state = _STATES.get(name, ESTABLISHED)
    return zone, mark, ANSWERED if state > SYN_SENT else 0, state, labels.to_bytes(16, sys.byteorder)


def _text(address: bytes) -> str:
    return socket.inet_ntop(socket.AF_INET if len(address) == 4 else socket.AF_INET6, address)


def _tuple(entry: Entry) -> str:
    family = "nw" if entry.version == 4 else "ipv6"
    ends = f"ct_{family}_src={_text(entry.source)},ct_{family}_dst={_text(entry.destination)}"
    if entry.protocol in _ICMP:
        ports = f"icmp_id={entry.source_port},icmp_type={entry.port >> 8},icmp_code={entry.port & 0xFF}"
    else:
        ports = f"ct_tp_src={entry.source_port},ct_tp_dst={entry.port}"
    return f"{ends},ct_nw_proto={entry.protocol},{ports}"


def _packet(entry: Entry) -> bytes:
    if entry.protocol == PROTO_TCP:
        payload = tcp_header(entry.source_port, entry.port, sequence=1, acknowledged=1, flags=0x10)
    elif entry.protocol in _ICMP:
        payload = struct.pack("!H2xH2x", entry.port, entry.source_port)
    else:
        payload = struct.pack("!HHH2x", entry.source_port, entry.port, 8 * (entry.protocol == PROTO_UDP))
    return frame(_MAC, _MAC, entry.source, entry.destination, entry.protocol, payload, 64)
