"""Section ``auditLogging`` of antrea-agent.conf."""

from __future__ import annotations

from agent.config.section import FeatureSection
from agent.net.model import TrafficMode
from runtime.config import Defaulted, check
from runtime.features import FeatureGates


class AuditLogging(FeatureSection):
    max_size: Defaulted[int] = 500
    """The size, in MiB, at which the log is rotated."""
    max_backups: int = 3
    """The number of rotated files to keep. 0 means no limit."""
    max_age: int = 28
    """The number of days to keep rotated files. 0 means no limit."""
    compress: bool = True
    """Compress rotated files with gzip."""

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        for key, number in (
            ("maxSize", self.max_size),
            ("maxBackups", self.max_backups),
            ("maxAge", self.max_age),
        ):
            check(number >= 0, f"auditLogging.{key}", source, number, "write 0 or more")
