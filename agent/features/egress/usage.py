"""Look up the Egress and the IP that a packet or connection uses, for Traceflow and flow export."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

from agent.core.providers import UsedEgress
from agent.features.egress.decision import Decision
from agent.features.egress.inputs import Egress
from agent.features.egress.placement import Placement
from agent.features.egress.pod_routes import Way
from agent.net.model import IPAddress
from apis.egress_routes import lookup


@dataclass
class Usage:
    """Describes the flows of one decision. The mappings' strings are ``Egress.key``."""

    node: str
    decision: Decision = field(default_factory=Decision)
    egresses: Mapping[str, Egress] = field(default_factory=dict)
    places: Mapping[str, Placement] = field(default_factory=dict)
    numbers: Mapping[int, str] = field(default_factory=dict)

    def of_pod(self, way: Way, destination: IPAddress | None) -> UsedEgress | None:
        """Return the Egress of a local Pod's connection that has not been given an address number."""
        table = self.decision.tables.get(way, {})
        if not (name := lookup(table, destination) if destination else self.decision.chosen.get(way)):
            return None
        return self._describe(self._defaults.get((name, way[1]), "")) or UsedEgress(name, "", "")

    def of_mark(self, mark: int) -> UsedEgress | None:
        ips = {local.ip for local in self.decision.ips if local.mark == mark}
        return self._describe(next((key for key, each in self.decision.here.items() if each.ip in ips), ""))

    def of_number(self, number: int) -> UsedEgress | None:
        return self._describe(self.numbers.get(number, ""))

    @cached_property
    def _defaults(self) -> dict[tuple[str, int], str]:
        used = {(route.egress, route.ip) for route in self.decision.pods}
        return {
            (egress.name, ip.version): key
            for key, egress in self.egresses.items()
            if (ip := egress.ip) and (egress.name, ip) in used
        }

    def _describe(self, key: str) -> UsedEgress | None:
        if (egress := self.egresses.get(key)) is None:
            return None
        node = self.node if key in self.decision.here else self.places.get(key, Placement()).node
        return UsedEgress(egress.name, egress.text, node or egress.holder, egress.uid)
