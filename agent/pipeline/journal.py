"""Numbers that outlive the process, under what they stand for: a journal on disk.

A line per change, written before OVS sees the number, rewritten as a whole when much of it is history. Each
line begins with its checksum.

When changes cannot be written, the process goes on without and the file is removed, because what it says may
be wrong from then on; it is written as a whole once that is possible. A start that finds no file, or one with
damage, says so with ``trusted``: then the flows get a new round, and nothing old can be taken for new.
"""

from __future__ import annotations

import contextlib
import logging
import time
import zlib
from collections.abc import Callable, Hashable
from io import FileIO
from pathlib import Path

from agent.pipeline.cookies import write_atomically

log = logging.getLogger(__name__)

_COMPACT_AT = 1024  # lines of history
_RETRY = 5.0  # seconds between attempts to write to a disk that did not take the last one
_MAX_FILE = 256 << 20  # bytes


class Journal:
    """``subject`` says in messages what is remembered. ``path`` None keeps nothing."""

    def __init__(self, path: Path | None, subject: str) -> None:
        self._path = path
        self._subject = subject
        # The last line about each thing that has not ended: a rewrite only has to join them.
        self._present: dict[Hashable, bytes] = {}
        self._lines = 0  # in the file
        self._file: FileIO | None = None
        self._failed_at: float | None = None  # monotonic; None while the disk takes what it is given
        self._pending: list[bytes] = []
        self.trusted = True  # all that the last process used is known

    def load(self, replay: Callable[[str], tuple[Hashable, bool]]) -> None:
        """Hands the changes to ``replay``, which says what each is about and whether that goes on, and raises
        ValueError or KeyError for one that makes no sense. What cannot be read, such as a last line cut
        short, is left out. Call ``begin`` after damage."""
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
            log.warning("cannot read %s (%s): beginning anew with %s", self._path, error, self._subject)
            return
        lines = data.split(b"\n")
        unread = 1 if lines.pop() else 0  # behind the last newline
        self._lines = len(lines)
        for line in lines:
            try:
                thing, goes_on = replay(_unsealed(line))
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
        """A file that can be trusted from now on, with what could be read or ``empty``."""
        if empty:
            self._present.clear()
        if self._path is None:
            return
        try:
            self._rewrite()
        except OSError as error:
            self._give_up(error)

    def note(self, thing: Hashable, change: str) -> None:
        """``change`` says all about the thing from now on."""
        self._present[thing] = line = _sealed(change)
        self._pending.append(line)

    def end(self, thing: Hashable, change: str) -> None:
        """Nothing is written about a thing that was never noted."""
        if self._present.pop(thing, None) is not None:
            self._pending.append(_sealed(change))

    def save(self) -> None:
        """Writes what has changed. Call it before flows with new numbers are sent."""
        if self._path is None:
            self._pending.clear()
            return
        if self._failed_at is not None:
            self._pending.clear()  # the next attempt writes everything
            if time.monotonic() - self._failed_at >= _RETRY:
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
        """What is on the disk is behind: a next process must not go by it."""
        assert self._path is not None
        self._failed_at = time.monotonic()
        self._close_file()
        with contextlib.suppress(OSError):
            self._path.unlink(missing_ok=True)
        log.error(
            "%s cannot be written to %s (%s): going on with them; a restart before they can be will send all "
            "flows again",
            self._subject,
            self._path,
            error,
        )

    def _write_again(self) -> None:
        self._failed_at = time.monotonic()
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


def _sealed(change: str) -> bytes:
    text = change.encode()
    return b"%08x %b\n" % (zlib.crc32(text), text)


def _unsealed(line: bytes) -> str:
    """Raises ValueError."""
    seal, _, change = line.decode().partition(" ")
    if f"{zlib.crc32(change.encode()):08x}" != seal:
        raise ValueError("the checksum is wrong")
    return change
