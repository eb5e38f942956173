"""Run kustomize and Helm without the user's cluster, plugins or git remotes."""

from __future__ import annotations

import errno
import os
import re
import signal
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Final, TypeVar

from antctl.errors import CommandError

SECONDS: Final = 120
_MAX_THREADS: Final = 8
_HOMES: Final = ("HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME", "HELM_PLUGINS")
# The parts of errors that quote literals, inline patches and --set values, which may be secret.
_QUOTED_VALUES: Final = re.compile(r"(with config:) `[^`]*`|(literal sources|JSON patch from|--set data:).*")

Item = TypeVar("Item")
Result = TypeVar("Result")


class ToolError(Exception):
    """A build failed. It is ``invalid`` if it would fail for the deployer too."""

    def __init__(self, message: str, invalid: bool = False) -> None:
        super().__init__(message)
        self.invalid = invalid


_running: set[subprocess.Popen[bytes]] = set()
_stopping = threading.Event()


@contextmanager
def scratch() -> Iterator[Path]:
    """Provide a temporary folder. Raises CommandError if its disk is full, which is no fault of the input."""
    try:
        with tempfile.TemporaryDirectory() as name:
            yield Path(os.path.realpath(name))
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise CommandError(f"{tempfile.gettempdir()} is full: free some space, or set TMPDIR") from None
        raise


@contextmanager
def interruptible() -> Iterator[None]:
    """Treat SIGTERM like Ctrl-C, so that programs are stopped and temporary copies of Secrets are deleted."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    previous = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, previous)


def run(command: Sequence[str | Path], scratch: Path) -> str:
    """Return a program's output. ``scratch`` is a temporary folder. Raises ToolError."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("HELM_")}
    environment |= dict.fromkeys(_HOMES, str(scratch / ".home"))
    environment |= {"KUBECONFIG": os.devnull, "GIT_ALLOW_PROTOCOL": "none"}
    try:
        with subprocess.Popen(command, stdin=DEVNULL, stdout=PIPE, stderr=PIPE, env=environment) as done:
            _running.add(done)
            try:
                output, errors = done.communicate(timeout=0 if _stopping.is_set() else SECONDS)
            finally:
                _running.discard(done)
                done.kill()
    except subprocess.TimeoutExpired:
        raise ToolError(f"it did not finish in {SECONDS} s") from None
    except (OSError, ValueError) as error:
        raise ToolError(str(error)) from None
    if done.returncode:
        lines = errors.decode(errors="replace").splitlines()
        message = " ".join(
            line.strip() for line in lines if not line.startswith(("# Warning", "Use --debug"))
        )
        message = _QUOTED_VALUES.sub(r"\1\2 (values omitted)", message)
        raise ToolError(message.partition(" goroutine ")[0].strip(), invalid=done.returncode == 1)
    return output.decode(errors="replace")


def in_parallel(function: Callable[[Item], Result], values: Sequence[Item]) -> list[Result]:
    """Call a function that waits for programs with each value, and return the results in order."""
    if len(values) < 2:
        return list(map(function, values))
    with ThreadPoolExecutor(min(_MAX_THREADS, (os.cpu_count() or 1) + 1)) as pool:
        try:
            return list(pool.map(function, values))
        except KeyboardInterrupt:
            _stopping.set()
            for each in list(_running):
                each.kill()
            pool.shutdown(cancel_futures=True)
            _stopping.clear()
            raise
