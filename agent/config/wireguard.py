"""Section ``wireGuard`` of antrea-agent.conf."""

from __future__ import annotations

from agent.config.section import FeatureSection
from agent.net.model import TrafficMode
from runtime.config import Defaulted, check
from runtime.features import FeatureGates


class WireGuard(FeatureSection):
    port: Defaulted[int] = 51820
    """The UDP port of WireGuard. It must be the same on all Nodes."""

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        check(1 <= self.port <= 65535, "wireGuard.port", source, self.port, "a port is 1 to 65535")
