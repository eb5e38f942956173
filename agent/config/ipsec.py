"""Section ``ipsec`` of antrea-agent.conf."""

from __future__ import annotations

from runtime.config import Defaulted, Section, check
from runtime.features import FeatureGates

DIRECTORY = "ipsec"  # in the run directory of Open vSwitch, which agent and IKE daemon share
VICI_SOCKET = f"{DIRECTORY}/charon.vici"


class IPsec(Section):
    authentication_mode: Defaulted[str] = "psk"
    """How Nodes authenticate each other: `psk` (a pre-shared key) or `cert` (certificates). `cert` requires
    the `IPsecCertAuth` feature gate in the agent and the controller."""
    udp_encapsulation: bool = False
    """Send ESP inside UDP on port 4500, for networks that drop IP protocol 50. It adds 8 bytes to each
    packet, and must be the same on all Nodes."""

    @property
    def certificates(self) -> bool:
        return self.authentication_mode.lower() == "cert"

    def check(self, source: str, gates: FeatureGates) -> None:
        """Validate the section when IPsec is enabled. Raises ConfigurationError."""
        key, mode = "ipsec.authenticationMode", self.authentication_mode
        check(mode.lower() in ("psk", "cert"), key, source, mode, "write psk or cert")
        remedy = "turn the feature gate IPsecCertAuth on, here and in antrea-controller, or write psk"
        check(not self.certificates or gates.enabled("IPsecCertAuth"), key, source, mode, remedy)
