"""The base class for the feature sections of antrea-agent.conf."""

from __future__ import annotations

from ipaddress import ip_network

from agent.net.model import TrafficMode
from runtime.config import Section
from runtime.features import FeatureGates


class FeatureSection(Section):
    """A section of ``AgentConfig`` that is validated when the file is loaded."""

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        """Validate the section; ``source`` names the file. Raises ConfigurationError."""


def is_cidr(text: str) -> bool:
    """Return whether the text is a CIDR with a prefix length, as Go's net.ParseCIDR requires."""
    try:
        ip_network(text, strict=False)
    except ValueError:
        return False
    return "/" in text
