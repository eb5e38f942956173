"""An on-disk journal that persists ID and priority allocations across restarts.

Each change is one checksummed line, written before OVS sees the number. The file is compacted when most of it
is obsolete.

If a write fails, the agent deletes the stale file, continues, and rewrites it when possible. A missing or
damaged file at startup clears ``trusted``. Flows then get a new cookie round, so that old flows cannot be
mistaken for new ones.
"""

from __future__ import annotations

import contextlib
import logging
import zlib
from collections.abc import Callable, Hashable
from io import FileIO
from pathlib import Path

from agent.datapath.pipeline.cookies import write_atomically
from runtime.loopclock import loop_time

log = logging.getLogger(__name__)

_COMPACT_AT = 1024  # obsolete lines
_RETRY = 5.0  # seconds between attempts after a failed write
_MAX_FILE = 256 << 20  # bytes


class Journal:
    """One journal file. ``subject`` names its contents in log messages. ``path`` None disables
    persistence. ``loss`` says what a restart without the file does.
    """

    def __init__(self, path: Path | None, subject: str, loss: str = "will send all flows again") -> None:
        self._path = path
        self._subject = subject
        self._loss = loss
        # The latest line of each live entry; compaction only has to join them.
        self._present: dict[Hashable, bytes] = {}
        self._lines = 0  # in the file
        self._file: FileIO | None = None
        self._failed_at: float | None = None  # monotonic time; None while writes succeed
        self._pending: list[bytes] = []
        self.trusted = True  # all allocations of the previous process were recovered

    def load(self, replay: Callable[[str], tuple[Hashable, bool]]) -> None:
        """Pass each record to ``replay``, which returns the entry's key and whether it is still live, or
        raises ValueError or KeyError. Invalid and truncated lines are skipped; call ``begin`` after such
        damage.
        """
        if self._path is None:
            return
        try:
            with self._path.open("rb") as file:
                data = file.read(_MAX_FILE)
        except FileNotFoundError:
            self.trusted = False
            return
        except OSError as error:
            self.trusted = False
            log.warning(
                "cannot read %s (%s): starting without the saved %s", self._path, error, self._subject
            )
            return
        lines = data.split(b"\n")
        unread = 1 if lines.pop() else 0  # a truncated last line
        self._lines = len(lines)
        for line in lines:
            try:
                thing, goes_on = replay(_strip_checksum(line))
                if goes_on:
                    self._present[thing] = line + b"\n"
                else:
                    del self._present[thing]
            except (ValueError, KeyError):
                unread += 1
        if unread:
            self.trusted = False
            log.warning("%s: %d lines cannot be read and are left out", self._path, unread)

    def begin(self, *, empty: bool = False) -> None:
        """Write a clean file with the recovered entries, or with none if ``empty``."""
        if empty:
            self._present.clear()
        if self._path is None:
            return
        try:
            self._rewrite()
        except OSError as error:
            self._give_up(error)

    def note(self, thing: Hashable, change: str) -> None:
        """Record an entry's complete current state."""
        self._present[thing] = line = _add_checksum(change)
        self._pending.append(line)

    def end(self, thing: Hashable, change: str) -> None:
        """Record an entry's deletion, unless the entry was never recorded."""
        if self._present.pop(thing, None) is not None:
            self._pending.append(_add_checksum(change))

    def save(self) -> None:
        """Write the pending records to disk. Call it before sending flows that use new IDs or priorities."""
        if self._path is None:
            self._pending.clear()
            return
        if self._failed_at is not None:
            self._pending.clear()  # the next attempt writes everything
            if loop_time() - self._failed_at >= _RETRY:
                self._write_again()
            return
        if not self._pending:
            return
        try:
            self._lines += len(self._pending)
            if self._lines > _COMPACT_AT + 2 * len(self._present):
                self._rewrite()
                return
            if self._file is None:
                self._path.parent.mkdir(parents=True, exist_ok=True)
                self._file = self._path.open("ab", buffering=0)
            data = b"".join(self._pending)
            if self._file.write(data) != len(data):
                raise OSError("only a part could be written")
            self._pending.clear()
        except OSError as error:
            self._give_up(error)

    def close(self) -> None:
        self.save()
        if self._failed_at is not None:
            self._write_again()
        self._close_file()

    def _give_up(self, error: OSError) -> None:
        """Delete the file after a failed write, so that the next process does not trust stale data."""
        assert self._path is not None
        self._failed_at = loop_time()
        self._close_file()
        with contextlib.suppress(OSError):
            self._path.unlink(missing_ok=True)
        log.error(
            "%s cannot be written to %s (%s): keeping them in memory; a restart meanwhile %s",
            self._subject,
            self._path,
            error,
            self._loss,
        )

    def _write_again(self) -> None:
        self._failed_at = loop_time()
        try:
            self._rewrite()
        except OSError as error:
            log.debug("%s still cannot be written to %s: %s", self._subject, self._path, error)
            return
        self._failed_at = None
        log.warning("%s can be written to %s again", self._subject, self._path)

    def _close_file(self) -> None:
        if self._file is not None:
            with contextlib.suppress(OSError):
                self._file.close()
            self._file = None

    def _rewrite(self) -> None:
        assert self._path is not None
        self._close_file()
        write_atomically(self._path, b"".join(self._present.values()))
        self._lines = len(self._present)
        self._pending.clear()


def _add_checksum(change: str) -> bytes:
    text = change.encode()
    return b"%08x %b\n" % (zlib.crc32(text), text)


def _strip_checksum(line: bytes) -> str:
    """Verify and strip a line's checksum. Raises ValueError."""
    seal, _, change = line.decode().partition(" ")
    if f"{zlib.crc32(change.encode()):08x}" != seal:
        raise ValueError("the checksum is wrong")
    return change
