"""Section ``leaderElection`` of antrea-controller.conf."""

from __future__ import annotations

import math

from runtime import periods
from runtime.config import Section


class LeaderElection(Section):
    lease_duration: str = periods.LEASE.default
    """How long the leader may be silent before another replica takes over, from `3s` to `60s`. It is rounded
    up to whole seconds. See [failure detection](docs/operations/failure-detection.md)."""

    @property
    def lease_seconds(self) -> int:
        """The duration, rounded up because a Lease stores whole seconds."""
        return math.ceil(periods.LEASE.seconds(self.lease_duration))

    def check(self, source: str) -> None:
        """Validate the section; ``source`` names the file. Raises ConfigurationError."""
        periods.LEASE.check(self.lease_duration, source)
