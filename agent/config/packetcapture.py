"""Section ``packetCapture`` of antrea-agent.conf."""

from __future__ import annotations

from agent.config.section import FeatureSection
from agent.net.model import TrafficMode
from runtime.config import check
from runtime.features import FeatureGates


class PacketCapture(FeatureSection):
    directory: str = "/tmp/antrea/packetcapture/packets"  # the agent owns all *.pcapng files in it
    max_file_size: int = 128  # MiB
    max_total_size: int = 1024  # MiB

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        path, size = self.directory, self.max_file_size
        check(path.startswith("/"), "packetCapture.directory", source, path, "write an absolute path")
        remedy = "write at least 1, and at most half of maxTotalSize"
        check(1 <= size <= self.max_total_size // 2, "packetCapture.maxFileSize", source, size, remedy)
