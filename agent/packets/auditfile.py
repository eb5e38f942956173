"""np.log: lines go to the disk in batches, off the event loop, into a file that is replaced when it is full.

The old file keeps the time of its end in its name (``np-2026-11-20T10-15-00.000.log``) and is compressed. How
large a file may grow, how many old ones stay and for how many days is a matter of ``auditLogging`` (Antrea
v2.7). Lines that the disk does not take are lost and counted; policies are enforced all the same.
"""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

from runtime import log
from runtime.rotation import RotatingFile, Rotation

logger = log.get(__name__)

PENDING = 4 << 20  # characters that may wait for the disk
GATHER = 0.05  # seconds in which lines gather before they are written
COMPLAIN = 60.0  # seconds between two lines about the same trouble


class AuditFile:
    """Lines for one file. ``run`` belongs to a supervisor; at the end ``flush`` writes what is left."""

    def __init__(self, path: Path, rotation: Rotation) -> None:
        self.path = path
        self.lost = 0
        self._file = RotatingFile(path, rotation)
        self._lines: list[str] = []
        self._pending = 0
        self._work = asyncio.Event()
        self._rotated = asyncio.Event()
        self._rotated.set()  # the last process may have been ended before it had tidied up
        self._complained = -COMPLAIN

    def write(self, line: str) -> None:
        """Takes a line without its end; it is on the disk a moment later."""
        if self._pending + len(line) > PENDING:
            self.lost += 1
            self._complain("the disk is too slow")
            return
        self._pending += len(line)
        self._lines.append(line)
        self._work.set()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._write())
            group.create_task(self._tidy())

    async def _write(self) -> None:
        while True:
            await self._work.wait()
            await asyncio.sleep(GATHER)
            await self.flush()

    async def flush(self) -> None:
        """Writes what has gathered."""
        self._work.clear()
        lines, self._lines, self._pending = self._lines, [], 0
        if not lines:
            return
        try:
            if await asyncio.to_thread(self._file.append, ("\n".join(lines) + "\n").encode()):
                self._rotated.set()
        except OSError as error:
            self.lost += len(lines)
            self._complain(str(error))

    async def _tidy(self) -> None:
        """Compressing takes seconds, in which new lines must not wait."""
        while True:
            await self._rotated.wait()
            self._rotated.clear()
            try:
                await asyncio.to_thread(self._file.tidy_up)
            except OSError as error:
                logger.error("Old files of the audit log %s stay as they are: %s", self.path, error)

    def _complain(self, reason: str) -> None:
        now = time.monotonic()
        if now - self._complained >= COMPLAIN:
            self._complained = now
            logger.error(
                "%d lines of the audit log could not be written to %s so far: %s",
                self.lost,
                self.path,
                reason,
            )
