"""Section ``leaderElection`` of antrea-controller.conf."""

from __future__ import annotations

import math

from controller.replicas.election import LONGEST, SECONDS
from runtime.config import Section, check_duration
from runtime.durations import duration


class LeaderElection(Section):
    lease_duration: str = f"{SECONDS}s"

    @property
    def lease_seconds(self) -> int:
        """The duration, rounded up because a Lease stores whole seconds."""
        return math.ceil(duration(self.lease_duration)) if self.lease_duration else SECONDS

    def check(self, source: str) -> None:
        """Validate the section; ``source`` names the file. Raises ConfigurationError."""
        key = "leaderElection.leaseDuration"
        check_duration(self.lease_duration, key, source, f"{SECONDS}s", f"{LONGEST}s")
