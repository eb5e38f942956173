"""Build PacketCapture specs from the command's flags."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from ipaddress import ip_address
from typing import Any

import msgspec

from antctl.connections.arguments import SERVICE
from antctl.packetcapture import flow
from apis.antrea.packetcaptures import PacketCaptureSpec

DIRECTIONS = ("SourceToDestination", "DestinationToSource", "Both")
POINTS = ("Source", "Destination")
MAX_NUMBER = 2**31 - 1

ClusterIPs = Callable[[str, str], list[str]]
"""Returns the ClusterIPs of the Service with a Namespace and name."""


def specs(flags: Mapping[str, str], timeout: int, cluster_ips: ClusterIPs) -> list[dict[str, Any]]:
    """Return one spec for each capture point. Raises ValueError."""
    source, destination = _peer(flags, "source"), _peer(flags, "destination")
    if not source and not destination:
        raise ValueError("must specify at least one of --source or --destination")
    try:
        packet = flow.parse(flags.get("flow", ""), ":" in source.get("ip", "") + destination.get("ip", ""))
    except ValueError as error:
        raise ValueError(f"failed to parse flow: {error}") from error
    if SERVICE in flags:
        destination = {"ip": _cluster_ip(flags["destination"], packet["ipFamily"], cluster_ips)}
    if "pod" not in source and "pod" not in destination:
        raise ValueError("one of source and destination must be a Pod")
    direction, number = flags.get("direction", DIRECTIONS[0]), flags.get("number", "1")
    if direction not in DIRECTIONS:
        raise ValueError(f'invalid direction: "{direction}", must be one of {", ".join(DIRECTIONS)}')
    if not (number.isdecimal() and 0 < int(number) <= MAX_NUMBER):
        raise ValueError(f"packet number should be larger than 0 and at most {MAX_NUMBER}")
    spec = {
        "source": source,
        "destination": destination,
        "packet": packet,
        "direction": direction,
        "timeout": timeout,
        "captureConfig": {"firstN": {"number": int(number)}},
    }
    msgspec.convert(spec, PacketCaptureSpec).validate()
    return [{**spec, "capturePoint": point} for point in _points(flags.get("capture-point", ""), spec)]


def name(flags: Mapping[str, str]) -> str:
    """Return a valid object name made of the source and the destination."""
    words = f"{flags.get('source', '')}-{flags.get('destination', '')}".lower()[:150]
    return re.sub(r"[^a-z0-9.]+", "-", words).strip("-.")


def _peer(flags: Mapping[str, str], side: str) -> dict[str, Any]:
    if side not in flags:
        return {}
    try:
        return {"ip": str(ip_address(flags[side]))}
    except ValueError:
        found = re.fullmatch(r"(?:([a-z0-9-]+)/)?([a-z0-9][a-z0-9.-]*)", flags[side])
    if found is None:
        raise ValueError(f"{side} should be in the format of Namespace/Pod, Pod, or IPv4/IPv6")
    return {"pod": {"namespace": found[1] or flags["namespace"], "name": found[2]}}


def _cluster_ip(service: str, family: str, cluster_ips: ClusterIPs) -> str:
    for ip in cluster_ips(*service.split("/")):
        if ip != "None" and f"IPv{ip_address(ip).version}" == family:
            return ip
    raise ValueError(f"Service {service} has no {family} ClusterIP: name one of its Pods")


def _points(given: str, spec: Mapping[str, Any]) -> list[str]:
    possible = [point for point in POINTS if "pod" in spec[point.lower()]]
    if given not in ("", "Both", *POINTS):
        raise ValueError(f'invalid capture point: "{given}", must be Source, Destination or Both')
    points = list(POINTS) if given == "Both" else [given or possible[0]]
    for point in points:
        if point not in possible:
            raise ValueError(f"a {point.lower()} Pod must be specified when capture-point is '{given}'")
    return points
