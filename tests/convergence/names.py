"""Replace each allocated ID by what it stands for. An ID that stands for nothing stays a number."""

from __future__ import annotations

import re
import struct
from collections.abc import Callable
from functools import partial
from ipaddress import ip_address
from typing import Any

from agent.datapath.pipeline.registers import EGRESS_NUMBER, EGRESS_NUMBER_MARK
from agent.datapath.pipeline.tables import STAGED

JOURNALS = (
    "conjunction-ids", "group-numbers", "egress-marks", "egress-numbers", "layer7-vlans", "rule-priorities",
)  # fmt: skip
Row = dict[str, Any]

# Where each kind of ID appears: # is a decimal or 0x number, and % is bare hexadecimal digits.
_PLACES = {
    "ports": r"reg[19]=# :#->reg[19]\b",
    "conjunction-ids": r"conj_id=# conjunction\(# reg[356]=# :#->reg[356]\b cookie=<round>0200%"
    r" #/0xffffffff\b #00000000/0xffffffff00000000\b",
    "group-numbers": r"group:# group_id=# reg7=# :#->reg7 cookie=<round>0300%",
    "egress-marks": r"pkt_mark=#/0xff\b :#/0xff->pkt_mark meter[:=]# fwmark.# 0x000000ff.==.#"
    r" ,.#(?=[^{]*\}.(?:ct.*)?counter.*drop) set_field:0a:65:67:72:73:% dl_dst=0a:65:67:72:73:%",
    "layer7-vlans": r"dl_vlan=#",
    "staged-ports": r"reg3=# :#->reg3 cookie=<round>0200%",
    "igmp-meters": r"meter[:=]#",
    "vlan-fields": r":#->vlan_vid",
}
# IDs that are another ID plus an offset.
_DERIVED = {
    "staged-ports": ("ports", 0x40000000),
    "igmp-meters": ("ports", 0x8000),
    "vlan-fields": ("layer7-vlans", 0x1000),
}
# The number of an Egress IP shares these fields with other values: its mask, and how to read it.
_EGRESS_FIELDS: dict[str, tuple[int, Callable[[int], int]]] = {
    "reg8": (EGRESS_NUMBER.mask, lambda value: value >> EGRESS_NUMBER.first),
    "ct_mark": (EGRESS_NUMBER_MARK.low.mask | EGRESS_NUMBER_MARK.high.mask, EGRESS_NUMBER_MARK.extract),
}
_MASKED = re.compile(r"(?:(reg8|ct_mark)=|set_field:)(0x\w+)/0x\w+(?(1)|->(reg8|ct_mark)\b)")
# A staged table has no name in OVS, and uses the priorities of the table that it mirrors.
_MIRRORED = {str(number): table.name.removeprefix("Staged") for number, table in enumerate(STAGED, 240)}
_SUBNET_LENGTH = re.compile(r"/(?!32\b|128\b)[1-9]")
_REDIRECT = re.compile(r"table=TrafficControl,.*reg1=(\w+).*clone\(set_field:([\w:]+)->eth_src")
_PATTERNS = [
    (
        kind,
        re.compile(place.replace("#", r"(0x[0-9a-f]+|\d+)").replace("%", "([0-9a-f]+)")),
        16 * ("%" in place),
    )
    for kind, places in _PLACES.items()
    for place in places.split()
]


class Names:
    def __init__(self, raw: dict[str, str], ports: list[Row], links: list[Row]) -> None:
        self._words: dict[str, str] = {}  # values that are unique enough to be replaced anywhere
        for port in ports:
            if "pod-name" in port:
                self._add_pod(port)
        for link in sorted(links, key=lambda link: link["ifname"]):
            name = self._words.get(link["ifname"], link["ifname"])
            if link["link_type"] == "ether":
                self._words.setdefault(link["address"], f"MAC of {name}")
            for each in link["addr_info"]:
                if each["local"].startswith("fe80:"):
                    self._words.setdefault(each["local"], f"link-local IP of {name}")
        for mac, name in list(self._words.items()):
            if name.startswith("MAC"):  # layer 7 flows set the multicast bit
                self._words[f"{int(mac[:2], 16) | 1:02x}{mac[2:]}"] = f"marked {name}"
        self._numbers = {name: _replay(raw.get(name, "")) for name in JOURNALS}
        self._numbers["ports"] = {
            int(n): name for n, name in re.findall(r"(\d+)\((\S+)\):", raw.get("ofport", ""))
        }
        for kind, (source, offset) in _DERIVED.items():
            self._numbers[kind] = {offset + n: name for n, name in self._numbers[source].items()}
        for number, mac in _REDIRECT.findall(raw.get("flow", "")):
            if pod := self._words.get(self._numbers["ports"].get(int(number, 0), "")):
                self._words.setdefault(mac, f"redirect token of {pod}")
        self._any_word = re.compile(rf"\b(?:{'|'.join(map(re.escape, self._words))})\b")
        records = re.findall(r"^\w+ (\d+) (\w+) (.*)", raw.get("rule-priorities", ""), re.MULTILINE)
        self._priorities = {(table, number): precedence for number, table, precedence in records}

    def _add_pod(self, port: Row) -> None:
        pod = f"{port['pod-name']}/{port.get('if-dev', 'eth0')}"
        self._words[port["name"]] = pod
        if mac := port.get("attached-mac"):
            self._words[mac] = f"MAC in {pod}"
        for key in ("container-id", "net-ns"):
            if port.get(key):
                self._words[port[key].lstrip("/")] = f"sandbox of {port['pod-name']}"
        for ip in map(ip_address, filter(None, port.get("ip-address", "").split(","))):
            spellings = [str(ip), hex(int(ip))]
            if ip.version == 6:  # a match on xxreg3
                parts = enumerate(struct.unpack("!4I", ip.packed), 12)
                spellings.append(",".join(f"reg{n}={hex(part) if part else 0}" for n, part in parts))
            self._words |= dict.fromkeys(spellings, f"IPv{ip.version} of {pod}")

    def _name_egress_number(self, found: re.Match[str]) -> str:
        mask, extract = _EGRESS_FIELDS[found[1] or found[3]]
        value = int(found[2], 16)
        name = self._numbers["egress-numbers"].get(extract(value & mask))
        return found[0].replace(found[2], f"<{name}>+{value & ~mask:#x}", 1) if name else found[0]

    def replace(self, line: str) -> str:
        line = re.sub(r"cookie=0x[0-9a-f]+(?=[0-9a-f]{12}\b)", "cookie=<round>", line.replace('"', ""))
        if found := re.search(r"table=(\w+), priority=(\d+)(,conj_id=\d+,(?:sctp|tcp|reg10))?", line):
            priority = int(found[2]) - bool(found[3])  # a rule's flow for one protocol is one higher
            if precedence := self._priorities.get((_MIRRORED.get(found[1], found[1]), str(priority))):
                line = line.replace(f"priority={found[2]}", f"priority=<{precedence}>", 1)
        line = _MASKED.sub(self._name_egress_number, line)
        for kind, pattern, base in _PATTERNS:
            line = pattern.sub(partial(_name_number, self._numbers[kind], base), line)
        return self._any_word.sub(self._name_word, line)

    def _name_word(self, found: re.Match[str]) -> str:
        name = self._words[found[0]]
        if name.startswith("IPv") and _SUBNET_LENGTH.match(found.string, found.end()):
            return found[0]  # a range of a pool can begin at a Pod's address
        return f"<{name}>"


def _name_number(names: dict[int, str], base: int, found: re.Match[str]) -> str:
    if (name := names.get(int(found[1], base))) is None:
        return found[0]
    return f"{found.string[found.start() : found.start(1)]}<{name}>{found.string[found.end(1) : found.end()]}"


def _replay(journal: str) -> dict[int, str]:
    """Return the owner of each allocated ID. A record without an owner releases the ID."""
    latest = dict(re.findall(r"^\w+ [+-](\d+) ?(.*)", journal, re.MULTILINE))
    return {int(number): owner for number, owner in latest.items() if owner}
