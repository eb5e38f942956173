"""Allocate marks and numbers to Egress IPs. They are persisted, so restarts change no flow or rule."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import ip_address

from agent.datapath.pipeline.client import ConjunctionIds
from agent.datapath.pipeline.registers import EGRESS_NUMBERS
from agent.features.egress.model import LocalIP
from agent.net.wellknown import EGRESS_MARKS
from runtime import log

logger = log.get(__name__)


class Marks(ConjunctionIds):
    """Allocates a persistent packet mark for each Egress IP, keyed by the IP as a string."""

    subject = "marks of Egress IPs"
    numbers = EGRESS_MARKS
    resting = 0

    def others(self, ips: Collection[LocalIP]) -> list[LocalIP]:
        """Return the IPs outside ``ips`` that still have a mark. Flows may still use those marks."""
        here = {str(local.ip) for local in ips}
        return [LocalIP(ip_address(ip), mark) for ip, mark in self._ids.items() if ip not in here]


class AddressNumbers(ConjunctionIds):
    """Allocates the numbers by which connections remember their Egress IP, keyed by ``Egress.key``."""

    subject = "numbers of Egress IPs"
    numbers = EGRESS_NUMBERS
    _exhausted = False

    def get_or_zero(self, key: str) -> int:
        try:
            return self.get(key)
        except OverflowError as error:
            if not self._exhausted:
                logger.error("Skipping %s: %s. Select this Node's Pods with fewer egressIPs", key, error)
            self._exhausted = True
            return 0
