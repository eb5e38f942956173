"""Section ``nodePortLocal`` of antrea-agent.conf."""

from __future__ import annotations

from agent.config.section import FeatureSection
from agent.net.model import TrafficMode
from runtime.config import Defaulted, check
from runtime.features import FeatureGates

PORTS = "61000-62000"  # the default range


class NodePortLocal(FeatureSection):
    enable: bool = False
    """Map Node ports to the Pods of annotated Services. Requires the `NodePortLocal` feature gate."""
    port_range: Defaulted[str] = PORTS
    """The Node ports to allocate, as `FIRST-LAST`. Ports that are in use are skipped."""

    def ports(self, gates: FeatureGates) -> range:
        """Return the Node ports that may be mapped to Pod ports; empty if the feature is disabled."""
        if not (self.enable and gates.enabled("NodePortLocal")):
            return range(0)
        return _ports(self.port_range or PORTS)

    def custom_range(self, gates: FeatureGates) -> tuple[int, int] | None:
        """Return the first and the last port, unless the feature is disabled or has the default range."""
        ports = self.ports(gates)
        return (ports[0], ports[-1]) if ports and ports != _ports(PORTS) else None

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        text = self.port_range
        usable = not (self.enable and text) or bool(_ports(text))
        check(usable, "nodePortLocal.portRange", source, text, f"write two ports, such as {PORTS}")


def _ports(text: str) -> range:
    """Parse ``FIRST-LAST`` (inclusive, FIRST < LAST). Returns an empty range for invalid text."""
    first, _, last = text.partition("-")
    if not (first.isdecimal() and last.isdecimal() and 0 < int(first) < int(last) <= 65535):
        return range(0)
    return range(int(first), int(last) + 1)
