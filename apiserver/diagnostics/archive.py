"""Writing a support bundle: a compressed tar, member by member, in a thread.

The names of members are those of Antrea v2.7's bundles, so that people and tools find their way. Objects are
JSON, which whoever expects upstream's YAML reads as well.
"""

from __future__ import annotations

import asyncio
import faulthandler
import hashlib
import os
import re
import subprocess
import tarfile
import tempfile
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, BinaryIO

import msgspec

from apiserver.pace import Pace
from runtime import metrics

LOG_BYTES = 64 << 20  # of each log file the end
COMMAND_SECONDS = 10.0
ROOMY = "/var/tmp"  # a bundle may be larger than a /tmp in memory

Write = Callable[[BinaryIO], object]
"""Writes the content of a member; called in a thread. An OSError ends the whole bundle."""
Members = Mapping[str, Write]


class Abandoned(Exception):
    """Nobody wants the bundle any more."""


class Archive(msgspec.Struct, frozen=True):
    """In a file without a name: whatever becomes of the process, nothing is left on the disk."""

    file: BinaryIO
    size: int  # bytes
    sum: str  # SHA-256, in hex


def write(members: Members, abandoned: threading.Event) -> Archive:
    """Blocks. Raises OSError, and Abandoned soon after the event."""
    place = ROOMY if os.access(ROOMY, os.W_OK) else None
    target = tempfile.TemporaryFile(dir=place)  # noqa: SIM115 - it outlives this function
    try:
        with tarfile.open(fileobj=target, mode="w:gz", compresslevel=1) as archive:
            for name, write_member in members.items():
                if abandoned.is_set():
                    raise Abandoned
                with tempfile.TemporaryFile(dir=place) as part:
                    write_member(part)
                    part.flush()
                    entry = archive.gettarinfo(arcname=name, fileobj=part)
                    part.seek(0)
                    archive.addfile(entry, part)
        target.seek(0)
        digest = hashlib.file_digest(target, "sha256").hexdigest()
        return Archive(target, target.tell(), digest)
    except BaseException:
        target.close()
        raise


# --- what members are made of ---


def text(content: bytes) -> Write:
    return lambda file: file.write(content)


def listing(kind: str, api_version: str, items: Iterable[bytes]) -> Write:
    """A list of objects, each as JSON. ``items`` is read in the thread."""

    def write_list(file: BinaryIO) -> None:
        file.write(f'{{"kind":"{kind}","apiVersion":"{api_version}","items":['.encode())
        for index, item in enumerate(items):
            file.write(b",\n" if index else b"\n")
            file.write(item)
        file.write(b"\n]}\n")

    return write_list


def output(*commands: Sequence[str]) -> Write:
    """What programs print, one after the other, with their complaints. One that is not there, or does not
    end, is named in the member."""

    def write_output(file: BinaryIO) -> None:
        path = f"{os.environ.get('PATH', '')}:/usr/sbin:/usr/bin:/sbin:/bin"
        for command in commands:
            try:
                subprocess.run(
                    command, stdin=subprocess.DEVNULL, stdout=file, stderr=subprocess.STDOUT,
                    env={**os.environ, "PATH": path}, timeout=COMMAND_SECONDS, check=False,
                )  # fmt: skip
            except FileNotFoundError:
                file.write(f"{command[0]} is not installed here\n".encode())
            except subprocess.TimeoutExpired:
                file.write(f"\n{' '.join(command)} did not end within {COMMAND_SECONDS:g} s\n".encode())
            file.flush()

    return write_output


def logs(folder: str, files: Iterable[Path], oldest: float) -> dict[str, Write]:
    """The log files written since ``oldest`` (Unix time), with those that were moved aside before them."""
    found: dict[str, Write] = {}
    for current in files:
        aside = re.compile(re.escape(current.name) + r"(\.\d+)?")
        for path in sorted(current.parent.glob(f"{current.name}*")):
            with suppress(FileNotFoundError):  # moved aside at this moment
                if aside.fullmatch(path.name) and path.stat().st_mtime >= oldest:
                    found[f"logs/{folder}/{path.name}"] = _end_of(path)
    return found


def _end_of(path: Path) -> Write:
    def write_end(file: BinaryIO) -> None:
        try:
            source = path.open("rb")
        except FileNotFoundError:
            return
        with source:
            if path.suffix != ".gz":  # of what is compressed only the beginning could be read
                source.seek(max(0, path.stat().st_size - LOG_BYTES))
            left = LOG_BYTES  # a log that grows meanwhile has no end
            while left and (piece := source.read(min(left, 1 << 20))):
                file.write(piece)
                left -= len(piece)

    return write_end


async def of_this_process() -> dict[str, Write]:
    """Its metrics, and what its tasks and threads are at."""
    return {
        "metrics": text(metrics.exposition("")[1]),
        "tasks": text((await _tasks()).encode()),
        "threads": _threads,
    }


async def _tasks() -> str:
    """Each task, and from the outermost coroutine to the innermost where it waits."""
    lines, pace = [], Pace()
    for task in sorted(asyncio.all_tasks(), key=lambda task: task.get_name()):
        lines.append(task.get_name())
        waiting: Any = task.get_coro()
        while (frame := getattr(waiting, "cr_frame", None)) is not None:
            # A frame may have no line; libraries in C have no frames.
            lines.append(f"  {frame.f_code.co_filename}:{frame.f_lineno or 0} {frame.f_code.co_qualname}")
            waiting = waiting.cr_await
        if pace.due():
            await pace.rest()
    return "\n".join(lines) + "\n"


def _threads(file: BinaryIO) -> None:
    faulthandler.dump_traceback(file, all_threads=True)
