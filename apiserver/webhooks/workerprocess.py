"""Run a pure function on untrusted bytes in a subprocess, with memory and time limits.

    answer = await run_in_subprocess(functools.partial(convert_review, converter=convert), body)

The function is pickled. Starting the interpreter takes 0.1 s, so use this only for long jobs.
"""

from __future__ import annotations

import asyncio
import os
import pickle
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import IO, Final

from runtime import garbage, interpreter, syscalls, worker

MEMORY: Final = 512 * 1024 * 1024
CPU_SECONDS: Final = 5
SECONDS: Final = 30.0  # on a busy machine; kube-apiserver waits no longer for a conversion
_REFUSED: Final = 3  # exit status: the function raised ValueError, whose text is the output

Work = Callable[[bytes], bytes]


class TooCostly(Exception):
    """The job exceeded its memory or time limit."""


async def run_in_subprocess(
    work: Work, data: bytes, memory: int = MEMORY, cpu_seconds: int = CPU_SECONDS
) -> bytes:
    """Return ``work(data)``, computed in a subprocess. Raises its ValueError, or TooCostly."""
    with _file("given") as given, _file("answer") as answer:
        # Pass the data through in-memory files, using a thread to avoid blocking the event loop.
        await asyncio.to_thread(_write, given, pickle.dumps(work), data)
        process = await asyncio.create_subprocess_exec(
            *worker.command(__name__), str(memory), str(cpu_seconds), stdin=given, stdout=answer,
            env=interpreter.environment(),
        )  # fmt: skip
        try:
            async with asyncio.timeout(SECONDS):
                status = await process.wait()
        except TimeoutError:
            raise TooCostly from None
        finally:
            if process.returncode is None:
                with suppress(ProcessLookupError):
                    process.kill()
                await process.wait()
        if status not in (0, _REFUSED):
            raise TooCostly
        text = await asyncio.to_thread(_read, answer)
    if status == _REFUSED:
        raise ValueError(text.decode())
    return text


def _file(name: str) -> IO[bytes]:
    return open(syscalls.memfd_create(name), "w+b")


def _write(file: IO[bytes], *parts: bytes) -> None:
    for part in parts:
        worker.send_bytes(file, part)
    file.seek(0)


def _read(file: IO[bytes]) -> bytes:
    file.seek(0)
    return worker.receive_bytes(file)


def _main(memory: int, cpu_seconds: int) -> int:
    worker.limit_resources(memory, cpu_seconds)
    garbage.disable()
    work: Work = pickle.loads(worker.receive_bytes(sys.stdin.buffer))  # noqa: S301 - the parent has written it
    try:
        answer, status = work(worker.receive_bytes(sys.stdin.buffer)), 0
    except ValueError as error:
        answer, status = str(error).encode("utf-8", "replace"), _REFUSED
    except MemoryError:
        return 1
    worker.send_bytes(sys.stdout.buffer, answer)
    return status


if __name__ == "__main__":
    # Skip interpreter cleanup: freeing a million objects takes a second.
    os._exit(_main(*map(int, sys.argv[1:])))
