"""Snapshot the userspace datapath's conntrack entries, and restore them after an ovs-vswitchd restart.

This datapath keeps conntrack in vswitchd's memory. After a restart, established connections look new:
policies drop packets from the side that may not initiate, and Service connections lose their endpoint. Each
entry of the latest periodic snapshot is therefore recreated by sending a synthetic packet through
``ct(commit)``.
"""

from __future__ import annotations

import ipaddress
import re
import struct
from collections.abc import Callable, Iterable, Set
from dataclasses import dataclass, field, replace

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec import messages
from agent.datapath.pipeline.registers import ENDED_MARK, SNAT_ZONE, ZONE
from agent.net.frame import frame, tcp_header

_LINE = re.compile(
    r"^(?P<protocol>tcp|udp),"
    r"orig=\(src=(?P<src>[^,]+),dst=(?P<dst>[^,]+),sport=(?P<sport>\d+),dport=(?P<dport>\d+)[^)]*\),"
    r"reply=\(src=(?P<rsrc>[^,]+),dst=(?P<rdst>[^,]+),sport=(?P<rsport>\d+),dport=(?P<rdport>\d+)[^)]*\)"
    r"(?:,zone=(?P<zone>\d+))?(?P<rest>.*)$"
)
_EXTRA = re.compile(r",(mark|labels)=(0x[0-9a-f]+|\d+)")
_STATE = re.compile(r"state=(\w+)")
_OVER = frozenset({"TIME_WAIT", "LAST_ACK", "CLOSING", "FIN_WAIT_1", "FIN_WAIT_2"})

Key = tuple[int, int, bytes, int, bytes, int]  # zone, protocol, source and port, destination and port


@dataclass(frozen=True, slots=True)
class Connection:
    """One tracked connection, in its original direction."""

    protocol: str  # tcp or udp
    src: ipaddress.IPv4Address | ipaddress.IPv6Address
    dst: ipaddress.IPv4Address | ipaddress.IPv6Address
    sport: int
    dport: int
    zone: int
    mark: int
    label: int
    nat: bytes = b""  # the action that restores its NAT
    line: str = field(default="", compare=False, repr=False)  # of the dump


def parse(dump: str, known: Iterable[Connection] = (), *, any_state: bool = False) -> list[Connection]:
    """Return the restorable connections in ``dpctl/dump-conntrack`` output: TCP, and UDP without NAT.

    UDP to a Service is load-balanced again instead, because its endpoint may be gone. TCP must be
    established: a SYN that one policy allowed and another denied also has an entry, and restoring it would
    bypass the policy. An earlier release's restored entries look unestablished, so those in ``known`` (the
    last snapshot) are kept unless they are closing. A restored UDP entry is safe, because it stays new until
    a reply passes. An ended connection is always restored, or its server could open it again in reverse.
    Unrecognized lines (other protocols or OVS versions) are skipped. ``any_state`` is for the lines of a
    stored snapshot, whose TCP state has been checked.
    """
    lines = dump.splitlines()
    changed = {entry.line: entry for entry in known}
    same = [changed.pop(line, None) for line in lines]  # most lines are unchanged between snapshots
    before = {
        (e.protocol, str(e.src), str(e.dst), str(e.sport), str(e.dport), str(e.zone))
        for e in changed.values()
    }
    zones = {str(zone) for zone in (*ZONE.values(), *SNAT_ZONE.values())}
    found = []
    for line, entry in zip(lines, same, strict=True):
        if entry is not None:
            found.append(entry)
            continue
        parts = _LINE.match(line)
        if parts is None or parts["zone"] not in zones:
            continue
        masked = parts.group("src", "sport") != parts.group("rdst", "rdport")
        balanced = parts.group("dst", "dport") != parts.group("rsrc", "rsport")
        if masked and balanced:  # one action cannot do both SNAT and DNAT
            continue
        extra = {key: int(value, 0) for key, value in _EXTRA.findall(parts["rest"])}
        mark, label = extra.get("mark", 0), extra.get("labels", 0)
        ended = mark & ENDED_MARK.mask
        if (masked or balanced) and parts["protocol"] != "tcp" and not ended:
            continue
        state = _STATE.search(parts["rest"])
        if (
            parts["protocol"] == "tcp"
            and not (any_state or ended)
            and (state is None or state[1] != "ESTABLISHED")
        ):
            key = parts.group("protocol", "src", "dst", "sport", "dport", "zone")
            if key not in before or (state is not None and state[1] in _OVER):
                continue
        port = max(map(int, parts.group("sport", "dport", "rsport", "rdport")))
        if port >> 16 or mark >> 32 or label >> 128:  # only in a damaged snapshot file
            continue
        try:
            nat = b""
            if masked:
                nat = a.nat(source=parts["rdst"], port=int(parts["rdport"]))
            elif balanced:
                nat = a.nat(target=parts["rsrc"], port=int(parts["rsport"]))
            found.append(
                Connection(
                    parts["protocol"],
                    ipaddress.ip_address(parts["src"]),
                    ipaddress.ip_address(parts["dst"]),
                    int(parts["sport"]),
                    int(parts["dport"]),
                    int(parts["zone"]),
                    mark,
                    label,
                    nat,
                    line,
                )
            )
        except ValueError:
            continue
    return found


def with_ended(connections: list[Connection], ended: Set[Key]) -> list[Connection]:
    """Return the connections, with ENDED_MARK on those that have one of these keys."""

    def marked(each: Connection) -> Connection:
        protocol = f.PROTO_TCP if each.protocol == "tcp" else f.PROTO_UDP
        if (each.zone, protocol, each.src.packed, each.sport, each.dst.packed, each.dport) not in ended:
            return each
        mark = each.mark | ENDED_MARK.mask
        return replace(each, mark=mark, line=f"{each.line},mark={mark}")  # ``parse`` takes the last mark

    return list(map(marked, connections)) if ended else connections


_TO, _FROM = bytes.fromhex("020000000002"), bytes.fromhex("020000000001")


def packet(connection: Connection) -> bytes:
    """Build a packet in the connection's original direction: a bare TCP ACK or an empty UDP datagram.

    Its checksums are valid.
    """
    if connection.protocol == "tcp":
        number = f.PROTO_TCP
        segment = tcp_header(connection.sport, connection.dport, sequence=1, acknowledged=1, flags=0x10)
    else:
        number = f.PROTO_UDP
        segment = struct.pack("!HHHH", connection.sport, connection.dport, 8, 0)
    return frame(_TO, _FROM, connection.src.packed, connection.dst.packed, number, segment, 64)


def restoring_message(xid: int, connection: Connection) -> bytes:
    """Return the packet-out that recreates the conntrack entry. The packet is not forwarded."""
    execute = b""
    if connection.mark:
        execute += a.set_field(f.CT_MARK, connection.mark)
    if connection.label:
        execute += a.set_field(f.CT_LABEL, connection.label)
    action = a.ct(connection.zone, commit=True, nat=connection.nat, execute=execute)
    return messages.packet_out(xid, packet(connection), action, m.in_port(a.CONTROLLER))


def restoring_messages(next_xid: Callable[[], int], connection: Connection) -> bytes:
    """Return the packet-outs that recreate an entry. TCP also needs a packet each way to be established."""
    sent = restoring_message(next_xid(), connection)
    if connection.protocol == "tcp" and (parts := _LINE.match(connection.line)):
        ends = map(ipaddress.ip_address, parts.group("rsrc", "rdst"))
        reply = replace(
            connection, src=next(ends), dst=next(ends), sport=int(parts["rsport"]), dport=int(parts["rdport"])
        )
        for each in (reply, connection):
            sent += messages.packet_out(next_xid(), packet(each), a.ct(each.zone), m.in_port(a.CONTROLLER))
    return sent
