"""Store the conntrack snapshot, so that connections survive when the agent and ovs-vswitchd both restart."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Literal

import msgspec

from agent.datapath.pipeline import conntrack
from runtime import log
from runtime.files import replace_file

logger = log.get(__name__)

FILE = "conntrack-snapshot.json"
# Seconds. A restored connection skips the policies, so connections that ended long ago must not return.
MAX_AGE = 300.0
REFRESH = 30.0  # seconds after which an unchanged snapshot is written again
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


class _Document(msgspec.Struct):
    version: Literal[1]
    boot: str
    uptime: float
    lines: list[str]  # from dpctl/dump-conntrack


class SnapshotFile:
    """The snapshot in the agent's run directory. The methods block, and log failures instead of raising."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE
        self._saved: _Document | None = None
        self._failing = False

    def save(self, connections: list[conntrack.Connection]) -> None:
        lines = [each.line for each in connections]
        if self._saved and self._saved.lines == lines and time.monotonic() - self._saved.uptime < REFRESH:
            return
        try:
            document = _Document(1, BOOT_ID.read_text().strip(), time.monotonic(), lines)
            replace_file(self._path, msgspec.json.encode(document), 0o600)
            self._saved, self._failing = document, False
        except OSError as error:
            if not self._failing:
                logger.warning(
                    "Failed to write %s, so connections can break if the agent and Open vSwitch both "
                    "restart: %s", self._path, error,
                )  # fmt: skip
            self._failing = True

    def load(self) -> list[conntrack.Connection]:
        """Return the stored connections, unless they are too old or from before a reboot."""
        try:
            document = msgspec.json.decode(self._path.read_bytes(), type=_Document)
            same_boot = document.boot == BOOT_ID.read_text().strip()
            if same_boot and 0 <= time.monotonic() - document.uptime <= MAX_AGE:
                return conntrack.parse("\n".join(document.lines), any_state=True)
        except FileNotFoundError:
            pass
        except (OSError, ValueError, RecursionError, msgspec.MsgspecError) as error:
            logger.warning("Ignoring the unreadable conntrack snapshot %s: %s", self._path, error)
        return []
