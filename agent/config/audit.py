"""Section ``auditLogging`` of antrea-agent.conf."""

from __future__ import annotations

from agent.config.section import FeatureSection
from agent.net.model import TrafficMode
from runtime.config import Defaulted, check
from runtime.features import FeatureGates


class AuditLogging(FeatureSection):
    max_size: Defaulted[int] = 500
    max_backups: int = 3
    max_age: int = 28
    compress: bool = True

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        for key, number in (
            ("maxSize", self.max_size),
            ("maxBackups", self.max_backups),
            ("maxAge", self.max_age),
        ):
            check(number >= 0, f"auditLogging.{key}", source, number, "write 0 or more")
