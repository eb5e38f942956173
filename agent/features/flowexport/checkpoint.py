"""Store how far the export to a collector has come, so that the next agent resumes there."""

from __future__ import annotations

import math
import time
from pathlib import Path
from typing import Literal

import msgspec

from agent.datapath.pipeline.snapshot_file import BOOT_ID
from agent.features.flowexport import CHECKPOINTS
from agent.features.flowexport.connection import NOTHING, Connection, Counts, Way
from runtime import log
from runtime.files import replace_file

logger = log.get(__name__)

MAX_CONNECTIONS = 10_000
MAX_AGE = 600.0  # seconds; after a rollback, an agent exports without updating the file
_START_TOLERANCE = 2.0  # seconds; start times on the userspace datapath are estimates


class Checkpoint(msgspec.Struct):
    """The collector has everything up to the poll at ``polled``, except for the ``waiting`` connections.

    Each of these has its start and its exported counts. Times are monotonic, and so valid until a reboot.
    """

    polled: float = math.inf
    waiting: dict[Way, tuple[float, Counts]] = {}

    def sent(self, connection: Connection) -> Counts | None:
        """Return the exported counts of a connection that still needs a record, otherwise None."""
        start, counts = self.waiting.get(connection.asked, (math.inf, NOTHING))
        if abs(start - connection.start) < _START_TOLERANCE:
            return counts
        return NOTHING if connection.start >= self.polled else None


class _Document(msgspec.Struct):
    version: Literal[1]
    boot: str
    checkpoint: Checkpoint


class CheckpointFile:
    """One destination's checkpoint. The methods block, and log failures instead of raising."""

    def __init__(self, run_dir: Path, destination: str) -> None:
        self._path = run_dir / CHECKPOINTS / destination
        self._failing = False

    def save(self, checkpoint: Checkpoint) -> None:
        try:
            self._path.parent.mkdir(mode=0o700, exist_ok=True)
            document = _Document(1, BOOT_ID.read_text(), checkpoint)
            replace_file(self._path, msgspec.msgpack.encode(document), 0o600)
            self._failing = False
        except OSError as error:
            if not self._failing:
                logger.warning("Failed to write %s, so a restart can lose flows: %s", self._path, error)
                self.remove()  # an outdated checkpoint would count traffic twice
            self._failing = True

    def load(self) -> Checkpoint:
        """Return the stored checkpoint, or an empty one if it is too old or from before a reboot."""
        try:
            document = msgspec.msgpack.decode(self._path.read_bytes(), type=_Document)
            age = time.monotonic() - document.checkpoint.polled
            if document.boot == BOOT_ID.read_text() and 0 <= age <= MAX_AGE:
                return document.checkpoint
        except FileNotFoundError:
            pass
        except (OSError, ValueError, RecursionError, msgspec.MsgspecError) as error:
            logger.warning("Ignoring the unreadable flow export checkpoint %s: %s", self._path, error)
        return Checkpoint()

    def remove(self) -> None:
        try:
            self._path.unlink(missing_ok=True)
        except OSError as error:
            logger.warning("Failed to remove %s: %s", self._path, error)
