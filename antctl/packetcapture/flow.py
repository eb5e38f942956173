"""Parse the --flow flag, such as ``tcp,tcp_dst=80,tcp_flags=+syn-ack``, into a PacketCapture's filter."""

from __future__ import annotations

import re
from typing import Any

from apis.antrea.packetcaptures import ICMP_TYPES, PROTOCOLS

TCP_FLAGS = ("fin", "syn", "rst", "psh", "ack", "urg", "ece", "cwr")  # from the lowest bit
SWITCHES = ("ip", "ipv4", "ipv6", *PROTOCOLS)
FIELDS = (
    "tcp_src", "tcp_dst", "tcp_flags", "udp_src", "udp_dst",
    "icmp_type", "icmp_code", "icmpv6_type", "icmpv6_code",
)  # fmt: skip


def parse(text: str, ipv6: bool = False) -> dict[str, Any]:
    """Return ``spec.packet``. ``ipv6`` is whether an address implies that family. Raises ValueError."""
    fields: dict[str, str] = {}
    for item in filter(None, text.replace(" ", "").split(",")):
        key, _, value = item.partition("=")
        if item not in SWITCHES and not (key in FIELDS and value):
            raise ValueError(f"{item} is not valid in flow; use {', '.join(SWITCHES)}, {'=, '.join(FIELDS)}=")
        fields[key] = value
    protocols = {key.partition("_")[0] for key in fields} & PROTOCOLS.keys()
    if len(protocols) > 1:
        raise ValueError(f"{' and '.join(sorted(protocols))} exclude each other: name one protocol")
    ipv6 = ipv6 or "ipv6" in fields or "icmpv6" in protocols
    packet: dict[str, Any] = {"ipFamily": "IPv6" if ipv6 else "IPv4"}
    for protocol in protocols:
        header = _messages(protocol, fields) if protocol in ICMP_TYPES else _ports_and_flags(protocol, fields)
        if header:
            packet["transportHeader"] = {protocol: header}
        elif ipv6 and protocol == "icmp":  # as in DST/icmp
            protocol = "icmpv6"
        packet["protocol"] = PROTOCOLS[protocol]
    return packet


def _ports_and_flags(protocol: str, fields: dict[str, str]) -> dict[str, Any]:
    header: dict[str, Any] = {
        f"{side}Port": _number(fields, f"{protocol}_{side}", 65535)
        for side in ("src", "dst")
        if f"{protocol}_{side}" in fields
    }
    if flags := fields.get("tcp_flags"):
        value = mask = 0
        for word in filter(None, re.split(r"(?=[+-])", flags)):
            if word[0] not in "+-" or word[1:] not in TCP_FLAGS:
                raise ValueError(f"invalid TCP flag {word}: write + or - before {', '.join(TCP_FLAGS)}")
            bit = 1 << TCP_FLAGS.index(word[1:])
            mask |= bit
            value |= bit if word[0] == "+" else 0
        header["flags"] = [{"value": value, "mask": mask}]
    return header


def _messages(protocol: str, fields: dict[str, str]) -> dict[str, Any]:
    kind, code, names = f"{protocol}_type", f"{protocol}_code", ICMP_TYPES[protocol]
    if kind not in fields:
        if code in fields:
            raise ValueError(f"{kind} must be specified when {code} is provided")
        return {}
    if fields[kind] not in names and not fields[kind][0].isdigit():
        raise ValueError(f"unknown {kind}: {fields[kind]}; use a number or {', '.join(names)}")
    message = {"type": fields[kind] if fields[kind] in names else _number(fields, kind, 255)}
    if code in fields:
        message["code"] = _number(fields, code, 255)
    return {"messages": [message]}


def _number(fields: dict[str, str], key: str, maximum: int) -> int:
    text = fields[key]
    if not re.fullmatch(r"0|[1-9][0-9]{0,4}|0x[0-9a-fA-F]{1,4}", text) or int(text, 0) > maximum:
        raise ValueError(f"{key}={text} is not a number from 0 to {maximum}")
    return int(text, 0)
