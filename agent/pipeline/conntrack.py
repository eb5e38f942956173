"""Connections of the userspace datapath, remembered and put back after vswitchd was restarted.

The userspace datapath keeps conntrack in vswitchd's memory. Without it a packet of an established
connection is new and goes through policy; if it comes from the side that may not open connections, it is
dropped for ever, and one of a Service has lost its endpoint. So a snapshot is taken now and then, and after a
restart one made-up packet per connection, sent through ``ct(commit)`` and nowhere else, makes each of them
known again.
"""

from __future__ import annotations

import ipaddress
import re
import struct
from collections.abc import Iterable
from dataclasses import dataclass, field

from agent.openflow.codec import actions as a
from agent.openflow.codec import fields as f
from agent.openflow.codec import match as m
from agent.openflow.codec import messages
from agent.packets.frame import frame
from agent.pipeline.registers import SNAT_ZONE, ZONE

_LINE = re.compile(
    r"^(?P<protocol>tcp|udp),"
    r"orig=\(src=(?P<src>[^,]+),dst=(?P<dst>[^,]+),sport=(?P<sport>\d+),dport=(?P<dport>\d+)[^)]*\),"
    r"reply=\(src=(?P<rsrc>[^,]+),dst=(?P<rdst>[^,]+),sport=(?P<rsport>\d+),dport=(?P<rdport>\d+)[^)]*\)"
    r"(?:,zone=(?P<zone>\d+))?(?P<rest>.*)$"
)
_EXTRA = re.compile(r",(mark|labels)=(0x[0-9a-f]+|\d+)")
_STATE = re.compile(r"state=(\w+)")
_OVER = frozenset({"TIME_WAIT", "LAST_ACK", "CLOSING", "FIN_WAIT_1", "FIN_WAIT_2"})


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
    nat: bytes = b""  # the action that translates it as before
    line: str = field(default="", compare=False, repr=False)  # of the dump


def parse(dump: str, known: Iterable[Connection] = ()) -> list[Connection]:
    """The connections of ``dpctl/dump-conntrack`` that may be restored: TCP, and UDP that is not translated.
    Datagrams to a Service choose anew: restored, they would stay with an endpoint that has gone meanwhile.

    A TCP connection counts once it is established. A SYN that one policy let pass and another one stopped has
    an entry too, and restoring that would open a way. Entries that were restored look unfinished until real
    packets have passed: those of ``known`` (the last snapshot) count in any state. UDP needs no such care: a
    restored entry stays new until a reply passes. Lines of another form are passed over: they belong to other
    protocols or other versions of OVS.
    """
    lines = dump.splitlines()
    changed = {entry.line: entry for entry in known}
    same = [changed.pop(line, None) for line in lines]  # most are, from one second to the next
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
        if masked and balanced:  # one action translates one end
            continue
        if (masked or balanced) and parts["protocol"] != "tcp":
            continue
        state = _STATE.search(parts["rest"])
        if parts["protocol"] == "tcp" and (state is None or state[1] != "ESTABLISHED"):
            key = parts.group("protocol", "src", "dst", "sport", "dport", "zone")
            if key not in before or (state is not None and state[1] in _OVER):
                continue
        extra = {key: int(value, 0) for key, value in _EXTRA.findall(parts["rest"])}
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
                    extra.get("mark", 0),
                    extra.get("labels", 0),
                    nat,
                    line,
                )
            )
        except ValueError:
            continue
    return found


_TO, _FROM = bytes.fromhex("020000000002"), bytes.fromhex("020000000001")


def packet(connection: Connection) -> bytes:
    """A packet in the original direction: a bare ACK or an empty datagram, with right checksums."""
    if connection.protocol == "tcp":
        number = f.PROTO_TCP
        segment = struct.pack(
            "!HHIIBBHHH", connection.sport, connection.dport, 1, 1, 5 << 4, 0x10, 65535, 0, 0
        )
    else:
        number = f.PROTO_UDP
        segment = struct.pack("!HHHH", connection.sport, connection.dport, 8, 0)
    return frame(_TO, _FROM, connection.src.packed, connection.dst.packed, number, segment, 64)


def restoring_message(xid: int, connection: Connection) -> bytes:
    """The packet-out that makes the connection known again; the packet goes nowhere."""
    execute = b""
    if connection.mark:
        execute += a.set_field(f.CT_MARK, connection.mark)
    if connection.label:
        execute += a.set_field(f.CT_LABEL, connection.label)
    action = a.ct(connection.zone, commit=True, nat=connection.nat, execute=execute)
    return messages.packet_out(xid, packet(connection), action, m.in_port(a.CONTROLLER))
