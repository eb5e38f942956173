"""Read a node's network state as lines of text that do not depend on order or on allocated IDs."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any

from lab.handle import Lab
from tests.convergence.names import JOURNALS, Names

State = Counter[str]

_LEARNED = " table=238,"  # packets add a flow for each connection, as the flow exporter's counter
_OFCTL = "ovs-ofctl -O OpenFlow15 --names"
_OVSDB = "ovs-vsctl --timeout=10 --format=json --columns=name,"
COMMANDS = {
    "flow": f"{_OFCTL} --no-stats dump-flows br-int",
    "group": f"{_OFCTL} dump-groups br-int",
    "meter": f"{_OFCTL} dump-meters br-int",
    "ofport": f"{_OFCTL} dump-ports-desc br-int",
    "bridge": f"{_OVSDB}fail_mode,mcast_snooping_enable,other_config list Bridge",
    "port": f"{_OVSDB}tag,trunks,external_ids list Port",
    "interface": f"{_OVSDB}type,options,error,mtu_request list Interface",
    "route": "ip -o route show table all",
    "rule": "ip -4 rule && ip -6 rule | sed 's/^/IPv6 /'",
    "neighbor": "ip neighbor show nud permanent",
    "link": "ip -json address",
    "nftables": "nft --stateless list ruleset",
}


def read(lab: Lab, node: str) -> dict[str, str]:
    """Return the output of each command, and the ID journals. Raises CalledProcessError."""
    script = " && printf '\\0' && ".join(COMMANDS.values())
    found = dict(zip(COMMANDS, lab.run_on_node(node, ["sh", "-c", script]).stdout.split("\0"), strict=True))
    paths = (lab.directory.node(node).run / name for name in JOURNALS)
    return found | {path.name: path.read_text() for path in paths if path.exists()}


def normalize(raw: dict[str, str]) -> State:
    links = json.loads(raw["link"])
    ports, interfaces = _rows(raw["port"]), _rows(raw["interface"])
    names = Names(raw, ports, links)
    pods = {port["name"] for port in ports if "pod-name" in port}
    for link in links:
        if link["ifname"] in pods:
            del link["mtu"]  # a running Pod gets a new MTU on its routes: see agent/core/nodes/podmtu.py
    lines = {kind: raw[kind].splitlines() for kind in ("route", "rule", "neighbor")} | {
        "flow": (line for line in raw["flow"].splitlines() if _LEARNED not in line),
        "ofport": map(" ".join, re.findall(r"\d\((\S+)\):.*\n(.*)", raw["ofport"])),
        "group": re.findall(r"group_id=.*", raw["group"]),
        "meter": re.findall(r"meter=.*\n.*", raw["meter"]),
        "bridge": map(_words, _rows(raw["bridge"])),
        "port": map(_words, ports),
        "interface": map(_words, interfaces),
        "link": map(_link, links),
        "address": (
            f"{link['ifname']} {each['local']}/{each['prefixlen']}"
            for link in links
            for each in link["addr_info"]
        ),
        "nftables": _nftables(raw["nftables"]),
    }
    return State(
        f"{kind}: {_sort_unordered(names.replace(' '.join(line.split())))}"
        for kind, found in lines.items()
        for line in found
    )


def difference(expected: State, found: State) -> str:
    """List the missing (-) and the additional (+) lines, with similar lines next to each other."""
    lines = [f"- {line}" for line in (expected - found).elements()]
    lines += [f"+ {line}" for line in (found - expected).elements()]
    return "\n".join(sorted(lines, key=lambda line: line[2:]))


def _rows(listing: str) -> list[dict[str, Any]]:
    """Parse an OVSDB table. The entries of maps become columns."""
    table, rows = json.loads(listing), []
    for values in table["data"]:
        rows.append(row := {})
        for column, value in zip(table["headings"], values, strict=True):
            kind, content = value if isinstance(value, list) else ("", value)
            row.update(content if kind == "map" else {column: content})
    return rows


def _words(row: dict[str, Any]) -> str:
    return " ".join(f"{key}={value}" for key, value in row.items() if value not in (None, "", []))


def _link(link: dict[str, Any]) -> str:
    return _words({key: link.get(key) for key in ("ifname", "flags", "mtu", "master", "ifalias")})


def _nftables(ruleset: str) -> Iterator[str]:
    """Yield each line after its table and chain or set. Rules are numbered, because their order matters."""
    path: list[str] = []
    position = 0
    for line in map(str.strip, re.sub(r",\n\s*", ", ", ruleset).splitlines()):
        if line.endswith("{"):
            path.append(line[:-2])
            position = 0
            yield " ".join(path)
        elif line == "}":
            path.pop()
        elif elements := re.fullmatch(r"elements = \{ (.*) \}", line):
            yield from (f"{' '.join(path)} has {each}" for each in elements[1].split(", "))
        elif line:
            position += 1
            yield f"{' '.join(path)} #{position} {line}"


def _sort_unordered(line: str) -> str:
    """Sort a group's buckets, a flow's conjunctions, and the elements of an anonymous nftables set."""
    line, *buckets = re.split(r",bucket=bucket_id:\d+,(?:weight:(\d+),)?", line)
    weights = Counter[str]()  # the endpoint with the lowest IP has two buckets
    for weight, actions in zip(buckets[::2], buckets[1::2], strict=True):
        weights[actions] += int(weight or 1)
    line, *parts = re.split(r"[=,](?=conjunction\()", line)
    parts += (f"{actions} weight={weight}" for actions, weight in weights.items())
    line = " | ".join([line, *sorted(parts)])
    return re.sub(r"(?<=\{ ).*?(?= \})", lambda found: ", ".join(sorted(found[0].split(", "))), line)
