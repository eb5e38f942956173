"""Section ``leaderElection`` of antrea-controller.conf."""

from __future__ import annotations

import math

from runtime import periods
from runtime.config import Section


class LeaderElection(Section):
    lease_duration: str = periods.LEASE.default

    @property
    def lease_seconds(self) -> int:
        """The duration, rounded up because a Lease stores whole seconds."""
        return math.ceil(periods.LEASE.seconds(self.lease_duration))

    def check(self, source: str) -> None:
        """Validate the section; ``source`` names the file. Raises ConfigurationError."""
        periods.LEASE.check(self.lease_duration, source)
