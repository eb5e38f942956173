"""Look up the Egress and the IP that a packet or connection uses, for Traceflow and flow export."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from ipaddress import ip_network

from agent.core.providers import UsedEgress
from agent.features.egress.decision import Decision
from agent.features.egress.inputs import Egress
from agent.features.egress.placement import Placement
from agent.features.egress.pod_routes import Way
from agent.net.model import IPAddress, IPNetwork
from apis.egress_routes import lookup


@dataclass
class Usage:
    """Describes the flows of one decision. The mappings are keyed by ``Egress.key``."""

    node: str
    decision: Decision = field(default_factory=Decision)
    egresses: Mapping[str, Egress] = field(default_factory=dict)
    places: Mapping[str, Placement] = field(default_factory=dict)
    excepted: frozenset[IPNetwork] = frozenset()

    def of_pod(self, way: Way, destination: IPAddress | None) -> UsedEgress | None:
        """Return the Egress of a local Pod's connection that has not been given an address number."""
        table = self.decision.tables.get(way, {})
        name = lookup(table, destination) if destination else self.decision.chosen.get(way)
        if not name or (destination and self._is_excepted(destination)):
            return None
        return self.describe(self._defaults.get((name, way[1]), "")) or UsedEgress(name, "", "")

    def addresses(self, way: Way, destination: IPAddress) -> Collection[bytes]:
        """Return the packed Egress IPs that a local Pod's connection may have."""
        name = lookup(self.decision.tables.get(way, {}), destination)
        ips = self._addresses.get((name, destination.version), ())
        return ips if name and not self._is_excepted(destination) else ()

    @cached_property
    def _addresses(self) -> dict[tuple[str, int], set[bytes]]:
        found: dict[tuple[str, int], set[bytes]] = {}
        for egress in self.egresses.values():
            if ip := egress.ip:
                found.setdefault((egress.name, ip.version), set()).add(ip.packed)
        return found

    def of_mark(self, mark: int) -> UsedEgress | None:
        ips = {local.ip for local in self.decision.ips if local.mark == mark}
        return self.describe(next((key for key, each in self.decision.here.items() if each.ip in ips), ""))

    def _is_excepted(self, ip: IPAddress) -> bool:
        lengths = (length for version, length in self._excepted_lengths if version == ip.version)
        return any(ip_network((ip.packed, length), strict=False) in self.excepted for length in lengths)

    @cached_property
    def _excepted_lengths(self) -> set[tuple[int, int]]:
        return {(cidr.version, cidr.prefixlen) for cidr in self.excepted}

    @cached_property
    def _defaults(self) -> dict[tuple[str, int], str]:
        used = {(route.egress, route.ip) for route in self.decision.pods}
        return {
            (egress.name, ip.version): key
            for key, egress in self.egresses.items()
            if (ip := egress.ip) and (egress.name, ip) in used
        }

    def node_of(self, key: str) -> str:
        """Return the Node of an address, from the placement or else the status."""
        node = self.node if key in self.decision.here else self.places.get(key, Placement()).node
        return node or self.egresses[key].holder

    def describe(self, key: str) -> UsedEgress | None:
        if (egress := self.egresses.get(key)) is None:
            return None
        return UsedEgress(egress.name, egress.text, self.node_of(key), egress.uid)
