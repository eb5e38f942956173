"""Start worker processes, limit their resources and exchange messages with them.

Every message is a frame: a 32-bit length followed by one MessagePack value. ``read`` and ``write`` use
asyncio streams. The other functions that transfer frames block.
"""

from __future__ import annotations

import resource
import select
import signal
import socket
import struct
import subprocess
import sys
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import IO, TYPE_CHECKING, Any, TypeVar

import msgspec

from runtime import interpreter

if TYPE_CHECKING:
    import asyncio

T = TypeVar("T")

_LENGTH = struct.Struct("!I")
_BINARY = struct.Struct("!BI")  # MessagePack's header of a byte string: _BIN32 and the length
_BIN32 = 0xC6
_PR_SET_PDEATHSIG = 1


def frame(message: object) -> bytes:
    data = msgspec.msgpack.encode(message)
    return _LENGTH.pack(len(data)) + data


def write(writer: asyncio.StreamWriter, message: object) -> None:
    writer.write(frame(message))


async def read(reader: asyncio.StreamReader, kind: type[T]) -> T:
    """Return the next message of a stream. Raises EOFError and OSError."""
    (length,) = _LENGTH.unpack(await reader.readexactly(_LENGTH.size))
    return msgspec.msgpack.decode(await reader.readexactly(length), type=kind)


def receive(file: IO[bytes], kind: type[T]) -> T:
    """Return the next message of a buffered file. Raises EOFError and OSError."""
    (length,) = _LENGTH.unpack(_read_exactly(file, _LENGTH.size))
    return msgspec.msgpack.decode(_read_exactly(file, length), type=kind)


def send_bytes(file: IO[bytes], data: bytes) -> None:
    """Write a large byte string as one frame. Encoding would copy it while holding the interpreter lock."""
    file.write(_LENGTH.pack(_BINARY.size + len(data)) + _BINARY.pack(_BIN32, len(data)))
    file.write(data)
    file.flush()


def receive_bytes(file: IO[bytes]) -> bytes:
    """Read a frame that ``send_bytes`` wrote, without copying it. Raises EOFError and OSError."""
    _, length = _BINARY.unpack_from(_read_exactly(file, _LENGTH.size + _BINARY.size), _LENGTH.size)
    return _read_exactly(file, length)


def _read_exactly(file: IO[bytes], size: int) -> bytes:
    data = file.read(size)
    if len(data) < size:
        raise EOFError("the other process closed the connection")
    return data


# --- in the parent ---


def command(module: str) -> tuple[str, ...]:
    """Return the command that runs a module. Start it with ``interpreter.environment()``."""
    return sys.executable, "-P", "-m", module


class WorkerClient:
    """Sends requests to a module that calls ``serve``. It is not thread-safe.

    The process starts with the first call, and again after it has exited. It counts as hung after
    ``timeout`` seconds of silence. Each new process first gets the message ``setup``, if there is one.
    """

    def __init__(self, module: str, timeout: float, setup: object = None) -> None:
        self._module = module
        self._timeout = timeout
        self._setup = setup
        self._running: tuple[socket.socket, weakref.finalize[Any, Any]] | None = None

    def call(self, request: object, kind: type[T]) -> T:
        """Return the worker's response. Stops the worker and raises EOFError or OSError if none comes."""
        if self._running and _has_ended(self._running[0]):
            self.close()
        try:
            sock = self._running[0] if self._running else self._start()
            sock.sendall(frame(request))
            with sock.makefile("rb") as responses:
                return receive(responses, kind)
        except (OSError, EOFError):
            self.close()
            raise

    def close(self) -> None:
        running, self._running = self._running, None
        if running:
            running[1]()

    def _start(self) -> socket.socket:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            process = subprocess.Popen(
                command(self._module),
                stdin=theirs.fileno(),
                env=interpreter.environment(),
                start_new_session=True,  # signals to the process group are meant for the parent
            )
            sock = socket.socket(fileno=ours.detach())
        self._running = sock, weakref.finalize(self, _stop, sock, process)
        sock.settimeout(self._timeout)
        if self._setup is not None:
            sock.sendall(frame(self._setup))
        return sock


def _has_ended(sock: socket.socket) -> bool:
    """Return whether the worker has closed its socket. Between calls, nothing else makes it readable."""
    poll = select.poll()
    poll.register(sock, select.POLLIN)
    return bool(poll.poll(0))


def _stop(sock: socket.socket, process: subprocess.Popen[bytes]) -> None:
    sock.close()
    with suppress(subprocess.TimeoutExpired):
        process.wait(0.2)
    process.kill()
    process.wait()


# --- in the worker ---


def serve(handle: Callable[..., object], with_setup: Callable[[Any], object] | None = None) -> None:
    """Respond to each request of a ``WorkerClient`` with ``handle(request)`` until the client disconnects.

    For a client with a setup message, the call is ``handle(with_setup(setup), request)``."""
    sock = socket.socket(fileno=sys.stdin.fileno())
    with suppress(EOFError, ConnectionError), sock, sock.makefile("rb") as requests:
        state = [with_setup(receive(requests, object))] if with_setup else []
        while True:
            sock.sendall(frame(handle(*state, receive(requests, object))))


def limit_resources(memory: int, cpu_seconds: int | None = None) -> None:
    """Limit this process's address space in bytes and its total CPU time, and turn off core dumps."""
    resource.setrlimit(resource.RLIMIT_AS, (memory, memory))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if cpu_seconds is not None:
        resource.setrlimit(resource.RLIMIT_CPU, (cpu_seconds, cpu_seconds))


def end_with_parent() -> None:
    """Ignore termination signals, so that the parent can use this worker while it shuts down.

    The kernel kills the worker when the thread that started it exits."""
    import ctypes

    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
