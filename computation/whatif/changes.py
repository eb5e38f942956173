"""One entry of what-if's result, and the reason for it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from computation.reachability import describing, dimensions
from computation.reachability.comparing import Difference
from computation.reachability.ends import Traffic
from computation.reachability.explaining import Direction
from computation.reachability.model import Witness
from computation.reachability.sets import ConnectionSet

Describe = Callable[[Direction, str], str]
"""Return why the policies of the named Pod decide as they do."""

OUTSIDE: Final = "*/*"  # stands for peers outside the Namespace of a LocalChangeReview

# Scopes, in the order of the result. Without one, a change is between known Pods, on a port that the
# destination declares, or on any ports if it declares none.
OTHER_PEERS: Final = "OtherPeers"  # one side is not a known Pod
LAYER_7: Final = "Layer7"  # the connections stay open, but carry other requests
UNDECLARED_PORTS: Final = "UndeclaredPorts"  # the port ranges exclude each destination's declared ports
SCOPES: Final = ("", OTHER_PEERS, LAYER_7, UNDECLARED_PORTS)


class Usage(msgspec.Struct, rename="camel"):
    """The recorded flows that a closing change includes or, unless ``certain``, may include."""

    certain: bool
    connections: int
    last_seen: str  # RFC 3339
    example: str


class Change(msgspec.Struct, kw_only=True, omit_defaults=True, rename="camel"):
    """A set of connections that a change opens or closes, from each source to each destination.

    If ``port_ranges`` is set, it lists the traffic, and ``protocol`` and ``port`` are one example of it.
    ``condition`` narrows the set further.
    """

    change: str
    scope: str = ""
    sources: list[str]
    destinations: list[str]
    protocol: str | None = None
    port: int | None = None
    port_ranges: str = ""
    condition: str = ""
    ip_families: list[str]
    connections: int
    reason: str
    in_use: Usage | None = None  # set by antctl, never by the controller

    @property
    def traffic(self) -> ConnectionSet:
        """The protocols and ports."""
        if self.port_ranges:
            return describing.parse_traffic(self.port_ranges)
        return dimensions.traffic(self.protocol, self.port)

    @property
    def only_port(self) -> Traffic:
        """The protocol and destination port, if all of the traffic has the same."""
        if self.port_ranges and not (
            self.port and self.traffic <= dimensions.traffic(self.protocol, self.port)
        ):
            return Traffic()
        return Traffic(self.protocol, self.port)

    @classmethod
    def of(cls, difference: Difference, reason: str) -> Change:
        return cls(
            change=difference.change,
            sources=["/".join(key) for key in difference.sources],
            destinations=["/".join(key) for key in difference.destinations],
            protocol=difference.traffic.protocol,
            port=difference.traffic.port,
            ip_families=[f"IPv{version}" for version in difference.versions],
            connections=difference.connections,
            reason=reason,
        )

    def difference(self) -> Difference:
        sources, destinations = (
            tuple(name.partition("/")[::2] for name in names) for names in (self.sources, self.destinations)
        )
        versions = tuple(int(family[-1]) for family in self.ip_families)
        return Difference(self.change, sources, destinations, self.only_port, versions)


def denial(found: Witness, source: str, destination: str, opens: bool, describe: Describe) -> str:
    """Return why connections are denied: before the change if they open, and after it if they close."""
    ends = (found.egress, source), (found.ingress, destination)
    text = describe(
        *min(ends, key=lambda end: (end[0].allowed, not (end[0].decisive and end[0].decisive.layer7)))
    )
    return f"until now {text}" if opens else text
