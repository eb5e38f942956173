"""The marks of this node's Egress IPs. They outlive the process, so that flows and rules stay the same."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import ip_address

from agent.egress.model import MARKS, LocalIP
from agent.pipeline.client import ConjunctionIds


class Marks(ConjunctionIds):
    """By the address's text."""

    subject = "marks of Egress IPs"
    numbers = MARKS
    resting = 0

    def others(self, ips: Collection[LocalIP]) -> list[LocalIP]:
        """All that have a mark but these: flows may still use it."""
        here = {str(local.ip) for local in ips}
        return [LocalIP(ip_address(ip), mark) for ip, mark in self._ids.items() if ip not in here]
