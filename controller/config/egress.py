"""Section ``egressAWS`` of antrea-controller.conf."""

from __future__ import annotations

import re
from importlib.util import find_spec

from runtime import extras
from runtime.config import Section, check
from runtime.features import FeatureGates


class EgressAWS(Section):
    enable: bool = False
    """Assign Egress IPs to the EC2 network interfaces of their Nodes. Requires the `Egress` feature gate."""
    region: str = ""
    """The AWS region, such as `eu-west-1`. If empty, the AWS SDK's default region."""

    def check(self, gates: FeatureGates, source: str) -> None:
        """Validate the section if it is enabled. Raises ConfigurationError."""
        if not self.enable:
            return
        check(gates.enabled("Egress"), "egressAWS.enable", source, True, "enable the Egress feature gate")
        valid = re.fullmatch(r"(([a-z]+-)+[0-9]+)?", self.region) is not None
        check(valid, "egressAWS.region", source, self.region, "write a region such as eu-west-1")

    def check_installed(self, source: str) -> None:
        """Raise ConfigurationError if the section is enabled and the AWS SDK is missing."""
        if self.enable and find_spec("botocore") is None:
            check(False, "egressAWS.enable", source, True, f"it needs botocore; {extras.remedy('aws')}")
