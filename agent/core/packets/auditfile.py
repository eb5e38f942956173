"""Write np.log in batches, off the event loop, and rotate it.

Rotated files are timestamped (``np-2026-11-20T10-15-00.000.log``) and compressed. ``auditLogging`` sets their
size, number and age (Antrea v2.7). Lines that cannot be written are dropped and counted; enforcement is
unaffected.
"""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

from agent.config.limits import NamespaceLimits
from runtime import log
from runtime.ratequota import RateQuota
from runtime.rotation import RotatingFile, Rotation

logger = log.get(__name__)

PENDING = 4 << 20  # characters that may wait for the disk
BURST = 10.0  # seconds' worth of lines that a Namespace may write at once
SHARES = 3  # the total rate, as a multiple of one Namespace's rate
GATHER = 0.05  # seconds to batch lines before writing
COMPLAIN = 60.0  # minimum seconds between error messages


class AuditFile:
    """A buffered audit log file. Start ``run`` under a supervisor, and call ``flush`` at shutdown."""

    def __init__(self, path: Path, rotation: Rotation, limits: NamespaceLimits | None = None) -> None:
        rate = (limits or NamespaceLimits()).audit_log_bytes_per_second
        self.volume = RateQuota(SHARES * rate, rate, BURST)
        self.path = path
        self.lost = 0
        self._file = RotatingFile(path, rotation)
        self._lines: list[str] = []
        self._pending = 0
        self._work = asyncio.Event()
        self._rotated = asyncio.Event()
        self._rotated.set()  # the previous process may not have finished its cleanup
        self._complained = -COMPLAIN

    def admit(self, namespace: str, size: int) -> bool:
        """Return whether a Namespace may write a line. Half of the buffer is for cluster-scoped policies."""
        if self._pending + size > PENDING // 2:
            reason = "the disk is too slow"
        elif self.volume.take(namespace, size):
            return True
        else:
            reason = f"lines of Namespace {namespace} exceed namespaceLimits.auditLogBytesPerSecond"
        self.lost += 1
        self._complain(reason)
        return False

    def write(self, line: str) -> None:
        """Buffer a line, given without its newline. Drop it if the buffer is full."""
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
        """Write the buffered lines."""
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
        """Compress and expire rotated files. This takes seconds, so it runs in its own task."""
        while True:
            await self._rotated.wait()
            self._rotated.clear()
            try:
                await asyncio.to_thread(self._file.tidy_up)
            except OSError as error:
                logger.error("Failed to clean up old files of the audit log %s: %s", self.path, error)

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
