"""Section ``packetCapture`` of antrea-agent.conf."""

from __future__ import annotations

from agent.config.section import FeatureSection
from agent.net.model import TrafficMode
from runtime.config import check
from runtime.features import FeatureGates


class PacketCapture(FeatureSection):
    directory: str = "/tmp/antrea/packetcapture/packets"
    """The absolute path of the directory for capture files. The agent may delete any `*.pcapng` file in
    it."""
    max_file_size: int = 128
    """The maximum size of one file, in MiB, from 1 to half of `maxTotalSize`."""
    max_total_size: int = 1024
    """The maximum size of all files on the Node, in MiB."""

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        path, size = self.directory, self.max_file_size
        check(path.startswith("/"), "packetCapture.directory", source, path, "write an absolute path")
        remedy = "write at least 1, and at most half of maxTotalSize"
        check(1 <= size <= self.max_total_size // 2, "packetCapture.maxFileSize", source, size, remedy)
