"""Run ``antctl what-if``, and read its JSON output as a user would, without the product's parsers."""

from __future__ import annotations

import contextlib
import io
import json
import re
from collections.abc import Iterable
from fnmatch import fnmatchcase
from functools import cache
from ipaddress import ip_address, ip_network
from pathlib import Path

from antctl import main
from tests.computation.differences.connections import OUTSIDE, POD, End, Traffic, traffic_where
from tests.computation.meanings import IPAddress, Manifest


class Inconclusive(Exception):
    """What-if says that it cannot evaluate sameLabels for all the labels of an unknown Namespace."""


def write(path: Path, objects: Iterable[Manifest]) -> Path:
    path.write_text("\n---\n".join(map(json.dumps, objects)))
    return path


def what_if(*arguments: object) -> list[Manifest]:
    """Return the reported changes, after checking that the exit status agrees with them."""
    output, errors = io.StringIO(), io.StringIO()
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(errors):
        status = main.run(["antctl", "what-if", "-o", "json", *map(str, arguments)])
    text = output.getvalue() + errors.getvalue()
    if "uses sameLabels in the unknown Namespace" in text and (status == 1 or "(for example)" in text):
        raise Inconclusive(text)
    if status == 1 and "refers to the unknown Service" in text:
        raise Inconclusive(text)
    assert status != 1, text
    changes: list[Manifest] = json.loads(output.getvalue())["changes"]
    assert status == (2 if changes else 0)
    assert all(map(_has_port_within_ranges, changes)), text
    return changes


def _has_port_within_ranges(change: Manifest) -> bool:
    ranges = change.get("portRanges", "")
    if ranges == "any port" and "scope" not in change:
        return not change.keys() & {"protocol", "port"}
    protocol, port = change["protocol"], change["port"]
    listed = re.findall(rf"{protocol}(?: (\d+)-?(\d*))?", ranges)
    return bool(port) == (protocol in ("TCP", "UDP", "SCTP")) and (
        ranges in ("", "any port")
        or any(not first or int(first) <= port <= int(last or first) for first, last in listed)
    )


def compare(directory: Path, before: Iterable[Manifest], after: Iterable[Manifest]) -> list[Manifest]:
    old, new = write(directory / "before.yaml", before), write(directory / "after.yaml", after)
    return what_if("--from", old, "-f", new, "--prune", "--replace")


def opens(change: Manifest) -> bool:
    return change["change"] in ("Opens", "MayOpen")


# --- ends ---


@cache
def address_range(text: str) -> tuple[IPAddress, IPAddress] | None:
    try:
        if "-" in text:
            first, last = map(ip_address, text.split("-"))
            return first, last
        return ip_network(text)[0], ip_network(text)[-1]
    except ValueError:
        return None


def in_range(address: IPAddress, text: str) -> bool:
    found = address_range(text)
    return found is not None and found[0].version == address.version and found[0] <= address <= found[1]


def title(end: End) -> str:
    return "/".join(filter(None, (end.kind.lower() * (end.kind != POD), end.namespace, end.name)))


def lists(names: list[str], end: End) -> bool:
    """Return whether the sources or destinations of a change include an end."""
    if end.kind == OUTSIDE:
        return any(
            in_range(end.address, each) or (end.domain and fnmatchcase(end.domain, each)) for each in names
        )
    return title(end) in names or (end.kind != POD and f"{title(end)}@{end.address}" in names)


# --- traffic ---


def traffic_of(change: Manifest, destination: Manifest | None) -> int:
    found = parse_traffic(change.get("portRanges") or "{protocol} {port}".format(**change))
    if change.get("scope") == "UndeclaredPorts" and destination:
        for container in destination["spec"]["containers"] + destination["spec"].get("initContainers", []):
            for port in container.get("ports", ()):
                assert (change["protocol"], change["port"]) != (port["protocol"], port["containerPort"])
                found &= ~parse_traffic("{protocol} {containerPort}".format(**port))
    return found


@cache
def parse_traffic(text: str) -> int:
    """Read text such as ``TCP 80-90 from 1000, UDP, ICMP type 8``."""
    if ", " not in text:
        return traffic_where(lambda each: text == "any port" or _includes(text, each))
    found = 0
    for entry in text.split(", "):
        found |= parse_traffic(entry)
    return found


def _includes(entry: str, traffic: Traffic) -> bool:
    values = {"": traffic.port, "from": traffic.source_port, "type": traffic.type, "code": traffic.code}
    return entry.startswith(traffic.protocol) and all(
        int(first) <= values[word] <= int(last or first)
        for word, first, last in re.findall(r"([a-z]*) (\d+)-?(\d*)", entry)
    )


# --- conditions ---


def address_meets(address: IPAddress, predicate: str) -> bool:
    """Evaluate text such as ``is not in 10.0.0.0/8, 192.0.2.0/24``."""
    verb, ranges = predicate.split(" in ")
    return any(in_range(address, each) for each in ranges.split(", ")) == (verb == "is")


@cache
def text_meets(value: str, predicate: str) -> bool:
    """Evaluate text such as ``is *.a.com but not www.a.com``. The most specific pattern decides."""
    if found := re.fullmatch(r"(matches|does not match) (.*)", predicate):
        return fnmatchcase(value, found[2]) == (found[1] == "matches")
    found = re.fullmatch(r"is (not )?(.*?)(?: (?:but not|unless it is) (.*))?", predicate)
    assert found, predicate
    negated = bool(found[1])
    matching = [
        (len(pattern.strip("*")), "*" not in pattern, verdict)
        for listed, verdict in ((found[2], not negated), (found[3] or "", negated))
        for pattern in ("*" if each == "set" else each for each in listed.split(" or "))
        if value and fnmatchcase(value, pattern)
    ]
    return max(matching)[-1] if matching else negated
