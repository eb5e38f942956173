"""Section ``ipsec`` of antrea-agent.conf."""

from __future__ import annotations

from runtime.config import Defaulted, Section, check
from runtime.features import FeatureGates

DIRECTORY = "ipsec"  # in the run directory of Open vSwitch, which agent and IKE daemon share
VICI_SOCKET = f"{DIRECTORY}/charon.vici"


class IPsec(Section):
    authentication_mode: Defaulted[str] = "psk"
    udp_encapsulation: bool = False  # ESP in UDP port 4500, for networks that carry no IP protocol 50

    @property
    def certificates(self) -> bool:
        return self.authentication_mode.lower() == "cert"

    def check(self, source: str, gates: FeatureGates) -> None:
        """Validate the section when IPsec is enabled. Raises ConfigurationError."""
        key, mode = "ipsec.authenticationMode", self.authentication_mode
        check(mode.lower() in ("psk", "cert"), key, source, mode, "write psk or cert")
        remedy = "turn the feature gate IPsecCertAuth on, here and in antrea-controller, or write psk"
        check(not self.certificates or gates.enabled("IPsecCertAuth"), key, source, mode, remedy)
