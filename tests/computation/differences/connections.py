"""The connections that the oracle tries: ends, and traffic at every boundary that the generators can draw.

A set of traffic is an integer with one bit for each entry of ``TRAFFIC``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from ipaddress import ip_network
from itertools import product
from typing import NamedTuple

from tests.computation.meanings import IPAddress

POD, NODE, ENTITY, OUTSIDE = "pod", "node", "externalEntity", "outside"
TRANSPORT = ("TCP", "UDP", "SCTP")
PORTS = (1, 79, 80, 81, 82, 83, 1023, 1024, 1025, 65534, 65535)
SOURCE_PORTS = (1, 999, 1000, 1001, 2000, 2001, 65535)
REQUESTS = ("", "HTTP method 'GET'", "HTTP method 'PUT'", "TLS sni 'a.com'")
DOMAINS = ("a.com", "aa.com", "www.a.com", "api.a.com", "api.eu.a.com", "www.eu.a.com", "api.b.com", "b.org")


class End(NamedTuple):
    """One address of an object or outside host, and the name or Service by which a client reaches it."""

    kind: str
    namespace: str
    name: str
    address: IPAddress
    domain: str = ""
    service: str = ""

    def __str__(self) -> str:
        return " ".join(str(each) for each in self if each)


class Traffic(NamedTuple):
    protocol: str
    port: int | None = None
    source_port: int | None = None
    request: str = ""
    type: int | None = None
    code: int | None = None


TRAFFIC = [
    *(Traffic("TCP", *each) for each in product(PORTS, SOURCE_PORTS, REQUESTS)),
    *(Traffic(*each) for each in product(("UDP", "SCTP"), PORTS, SOURCE_PORTS)),
    *(Traffic("ICMP", type=kind, code=code) for kind in (0, 1, 7, 8, 9, 255) for code in (0, 1, 2, 255)),
    Traffic("other protocols"),
]
EVERYTHING = (1 << len(TRAFFIC)) - 1


def traffic_where(condition: Callable[[Traffic], object]) -> int:
    return sum(1 << index for index, each in enumerate(TRAFFIC) if condition(each))


def example(traffic: int) -> Traffic:
    return TRAFFIC[traffic.bit_length() - 1]


def boundaries(cidrs: Iterable[str]) -> list[IPAddress]:
    """Return the first and last address of each network, and their neighbors outside it."""
    found = set()
    for network in map(ip_network, cidrs):
        first, last = int(network[0]), int(network[-1])
        numbers = (
            each for each in (first - 1, first, last, last + 1) if 0 <= each < 2**network.max_prefixlen
        )
        found.update(map(type(network[0]), numbers))
    return sorted(found, key=lambda each: (each.version, each))
