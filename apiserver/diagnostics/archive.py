"""Write a support bundle as a compressed tar archive, in a thread.

Member names match Antrea v2.7's bundles. Objects are JSON, which tools that expect YAML can also read.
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

from runtime import metrics
from runtime.pace import Pace

LOG_BYTES = 64 << 20  # taken from the end of each log file
COMMAND_SECONDS = 10.0
ROOMY = "/var/tmp"  # a bundle may be larger than a /tmp in memory

Write = Callable[[BinaryIO], object]
"""Writes the content of a member; called in a thread. An OSError ends the whole bundle."""
Members = Mapping[str, Write]


class Abandoned(Exception):
    """The collection was cancelled."""


class Archive(msgspec.Struct, frozen=True):
    """A finished bundle in an unlinked file, which leaves nothing on disk if the process dies."""

    file: BinaryIO
    size: int  # bytes
    sum: str  # SHA-256, in hex


def write(members: Members, abandoned: threading.Event) -> Archive:
    """Write the archive (blocking). Raises OSError, or Abandoned soon after ``abandoned`` is set."""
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


# --- member writers ---


def text(content: bytes) -> Write:
    return lambda file: file.write(content)


def listing(kind: str, api_version: str, items: Iterable[bytes]) -> Write:
    """Return a writer for a JSON list of objects. ``items`` is iterated in the thread."""

    def write_list(file: BinaryIO) -> None:
        file.write(f'{{"kind":"{kind}","apiVersion":"{api_version}","items":['.encode())
        for index, item in enumerate(items):
            file.write(b",\n" if index else b"\n")
            file.write(item)
        file.write(b"\n]}\n")

    return write_list


def output(*commands: Sequence[str]) -> Write:
    """Return a writer for the commands' stdout and stderr. It notes missing, crashed and hung commands."""

    def write_output(file: BinaryIO) -> None:
        path = f"{os.environ.get('PATH', '')}:/usr/sbin:/usr/bin:/sbin:/bin"
        for command in commands:
            try:
                done = subprocess.run(
                    command, stdin=subprocess.DEVNULL, stdout=file, stderr=subprocess.STDOUT,
                    env={**os.environ, "PATH": path}, timeout=COMMAND_SECONDS, check=False,
                )  # fmt: skip
                if done.returncode < 0:
                    file.write(f"\n{' '.join(command)} was ended by signal {-done.returncode}\n".encode())
            except FileNotFoundError:
                file.write(f"{command[0]} is not installed here\n".encode())
            except subprocess.TimeoutExpired:
                file.write(f"\n{' '.join(command)} did not end within {COMMAND_SECONDS:g} s\n".encode())
            file.flush()

    return write_output


def logs(folder: str, files: Iterable[Path], oldest: float) -> dict[str, Write]:
    """Return writers for the log files modified since ``oldest`` (Unix time), including rotated ones."""
    found: dict[str, Write] = {}
    for current in files:
        aside = re.compile(re.escape(current.name) + r"(\.\d+)?")
        for path in sorted(current.parent.glob(f"{current.name}*")):
            with suppress(FileNotFoundError):  # being rotated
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
            if path.suffix != ".gz":  # a compressed file is readable only from its start
                source.seek(max(0, path.stat().st_size - LOG_BYTES))
            left = LOG_BYTES  # the log may keep growing
            while left and (piece := source.read(min(left, 1 << 20))):
                file.write(piece)
                left -= len(piece)

    return write_end


async def process_members() -> dict[str, Write]:
    """Return writers for this process's metrics, task stacks and thread stacks."""
    return {
        "metrics": text(metrics.exposition("")[1]),
        "tasks": text((await task_stacks()).encode()),
        "threads": _threads,
    }


async def task_stacks() -> str:
    """Format the stack of each asyncio task, outermost coroutine first."""
    lines, pace = [], Pace()
    for task in sorted(asyncio.all_tasks(), key=lambda task: task.get_name()):
        lines.append(task.get_name())
        waiting: Any = task.get_coro()
        while (frame := getattr(waiting, "cr_frame", None)) is not None:
            # A frame may have no line; libraries in C have no frames.
            lines.append(f"  {frame.f_code.co_filename}:{frame.f_lineno or 0} {frame.f_code.co_qualname}")
            waiting = waiting.cr_await
        if pace.due():
            await pace.yield_to_loop()
    return "\n".join(lines) + "\n"


def _threads(file: BinaryIO) -> None:
    faulthandler.dump_traceback(file, all_threads=True)
