"""Pure work on bytes in a process of its own: whatever strangers send, it holds no event loop, and its memory
and time are bounded.

    answer = await apart(functools.partial(convert_review, converter=convert), body)

The function is pickled. A fresh interpreter takes a tenth of a second to start, so short work is done in
place.
"""

from __future__ import annotations

import asyncio
import gc
import os
import pickle
import resource
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import IO, Final

from runtime import interpreter

MEMORY: Final = 512 * 1024 * 1024
CPU_SECONDS: Final = 5
SECONDS: Final = 30.0  # on a busy machine; kube-apiserver waits no longer for a conversion
_REFUSED: Final = 3  # exit status: what the function says of its input is in the answer

Work = Callable[[bytes], bytes]


class TooCostly(Exception):
    """The work needed more memory or time than it may have."""


async def apart(work: Work, data: bytes, memory: int = MEMORY, cpu_seconds: int = CPU_SECONDS) -> bytes:
    """``work(data)``. Raises ValueError with the text of one that ``work`` raises, and TooCostly."""
    with _file("given") as given, _file("answer") as answer:
        # Long texts go through files in memory: writing and reading them holds no event loop either.
        await asyncio.to_thread(_write, given, pickle.dumps(work), data)
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-m", __name__, str(memory), str(cpu_seconds), stdin=given, stdout=answer,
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
    return open(os.memfd_create(name), "w+b", buffering=0)


def _write(file: IO[bytes], *parts: bytes) -> None:
    for part in parts:
        view = memoryview(part)
        while view:
            view = view[file.write(view) :]
    file.seek(0)


def _read(file: IO[bytes]) -> bytes:
    file.seek(0)
    return file.read()


def _main(memory: int, cpu_seconds: int) -> int:
    resource.setrlimit(resource.RLIMIT_AS, (memory, memory))
    resource.setrlimit(resource.RLIMIT_CPU, (cpu_seconds, cpu_seconds))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    gc.disable()
    work: Work = pickle.load(sys.stdin.buffer)  # noqa: S301 - the parent has written it
    try:
        answer, status = work(sys.stdin.buffer.read()), 0
    except ValueError as error:
        answer, status = str(error).encode("utf-8", "replace"), _REFUSED
    except MemoryError:
        return 1
    sys.stdout.buffer.write(answer)
    sys.stdout.flush()
    return status


if __name__ == "__main__":
    # The end of the process frees everything at once; taking a million objects apart first takes a second.
    os._exit(_main(*map(int, sys.argv[1:])))
