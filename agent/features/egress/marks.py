"""Allocate a packet mark to each local Egress IP. Marks are persisted, so restarts change no flow or rule."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import ip_address

from agent.datapath.pipeline.client import ConjunctionIds
from agent.features.egress.model import LocalIP
from agent.net.wellknown import EGRESS_MARKS


class Marks(ConjunctionIds):
    """Allocates a persistent packet mark for each Egress IP, keyed by the IP as a string."""

    subject = "marks of Egress IPs"
    numbers = EGRESS_MARKS
    resting = 0

    def others(self, ips: Collection[LocalIP]) -> list[LocalIP]:
        """Return the IPs outside ``ips`` that still have a mark. Flows may still use those marks."""
        here = {str(local.ip) for local in ips}
        return [LocalIP(ip_address(ip), mark) for ip, mark in self._ids.items() if ip not in here]
