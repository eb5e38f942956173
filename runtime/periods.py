"""The configurable failure detection periods, which the daemons and antctl validate in the same way."""

from __future__ import annotations

from typing import NamedTuple

from runtime.config import check_duration
from runtime.durations import duration


class Period(NamedTuple):
    """A configuration key whose value is a duration from ``default`` to ``longest``, or empty."""

    key: str
    default: str
    longest: str

    def check(self, text: str, source: str) -> None:
        """Validate a value; ``source`` names its file. Raises ConfigurationError."""
        check_duration(text, self.key, source, self.default, self.longest)

    def seconds(self, text: str) -> float:
        return duration(text or self.default)


# No version waits more than 60 s for another replica's Lease.
LEASE = Period("leaderElection.leaseDuration", "3s", "60s")
HEARTBEAT = Period("controllerHeartbeatTimeout", "500ms", "60s")
# A dead host must be detected well before the 60 s after which a silent agent on a live host is.
GOSSIP = Period("memberlist.gossipFailureTimeout", "400ms", "30s")
GATEWAY = Period("multicluster.gatewayFailureTimeout", "450ms", "60s")

PERIODS = {period.key: period for period in (LEASE, HEARTBEAT, GOSSIP, GATEWAY)}
