"""An object in a process of its own, for a library that would keep the interpreter from the event loop.

The object, arguments and results are pickled. Everything here blocks, and is for one thread.
"""

from __future__ import annotations

import pickle
import select
import socket
import subprocess
import sys
import weakref
from contextlib import suppress
from typing import Any

from aggregator import children
from aggregator.sinks.batching import Refused, Unavailable
from runtime import interpreter

SILENCE = 300.0  # seconds after which a process counts as hung; the object's own limits are far below


class Worker:
    def __init__(self, name: str, target: object) -> None:
        """The process starts with the first call, and anew after it has ended."""
        self._name = name
        self._target = target
        self._running: tuple[socket.socket, weakref.finalize[Any, Any]] | None = None

    def call(self, method: str, *arguments: object) -> Any:
        """Raises what the method does, and Unavailable."""
        if self._running and _has_ended(self._running[0]):
            self.close()
        try:
            sock = self._running[0] if self._running else self._start()
            sock.sendall(pickle.dumps((method, arguments)))
            with sock.makefile("rb") as answers:
                result = pickle.load(answers)  # noqa: S301 - our own process has written it
        except (OSError, EOFError, pickle.UnpicklingError) as error:
            self.close()
            raise Unavailable(f"the process of {self._name} does not answer: {error}") from error
        if isinstance(result, Exception):
            raise result
        return result

    def close(self) -> None:
        running, self._running = self._running, None
        if running:
            running[1]()

    def _start(self) -> socket.socket:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            process = subprocess.Popen(
                children.command(__name__),
                stdin=theirs.fileno(),
                env=interpreter.environment(),
                start_new_session=True,  # it has the last records to write when the group is told to end
            )
            sock = socket.socket(fileno=ours.detach())
        self._running = sock, weakref.finalize(self, _end, sock, process)
        sock.settimeout(SILENCE)
        sock.sendall(pickle.dumps(self._target))
        return sock


def _has_ended(sock: socket.socket) -> bool:
    """Between calls there is nothing else to read."""
    poll = select.poll()
    poll.register(sock, select.POLLIN)
    return bool(poll.poll(0))


def _end(sock: socket.socket, process: subprocess.Popen[bytes]) -> None:
    sock.close()
    with suppress(subprocess.TimeoutExpired):
        process.wait(0.2)
    process.kill()
    process.wait()


def _serve(sock: socket.socket) -> None:
    with suppress(EOFError, ConnectionError, pickle.UnpicklingError), sock.makefile("rb") as calls:
        target = pickle.load(calls)  # noqa: S301
        while True:
            method, arguments = pickle.load(calls)  # noqa: S301
            try:
                result = getattr(target, method)(*arguments)
            except (Unavailable, Refused) as error:
                result = error
            except Exception as error:
                result = RuntimeError(f"{type(error).__name__}: {error}")
            sock.sendall(pickle.dumps(result))


if __name__ == "__main__":
    children.end_with_parent()
    _serve(socket.socket(fileno=sys.stdin.fileno()))
