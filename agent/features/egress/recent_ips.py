"""Remember this Node's Egress IPs until the connections of those that it has lost are checked.

The marks are not enough: an older agent frees an IP's mark after a rollback, but leaves its connections.
"""

from __future__ import annotations

from pathlib import Path

from agent.datapath.pipeline.journal import Journal

FILE = "egress-ips"  # in the run directory


class RecentIPs:
    """A persistent set of packed addresses."""

    def __init__(self, path: Path | None) -> None:
        self.ips: set[bytes] = set()
        self._journal = Journal(path, "recent Egress IPs", loss="can leave connections with an old Egress IP")
        self._journal.load(self._replay)
        if not self._journal.trusted:
            self._journal.begin()

    def _replay(self, record: str) -> tuple[bytes, bool]:
        ip = bytes.fromhex(record[1:])
        (self.ips.add if record[0] == "+" else self.ips.remove)(ip)
        return ip, record[0] == "+"

    def replace(self, ips: set[bytes]) -> None:
        if ips == self.ips:
            return
        for ip in ips - self.ips:
            self._journal.note(ip, f"+{ip.hex()}")
        for ip in self.ips - ips:
            self._journal.end(ip, f"-{ip.hex()}")
        self.ips = ips
        self._journal.close()  # changes are rare, and the next one opens the file again
