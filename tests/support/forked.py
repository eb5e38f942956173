"""Start frequently used test processes quickly, from a fork server that has already imported them."""

from __future__ import annotations

import gc
import importlib
import multiprocessing
import os
import subprocess
import sys
from collections.abc import Sequence
from multiprocessing.connection import Connection
from pathlib import Path

from tests.support.daemons import forbid_in_unit_tier
from tests.support.podnet import inside

LAB_API, MINI_AGENT = "lab.api.process", "tests.support.mini_agent"
_CONTEXT = multiprocessing.get_context("forkserver")


class Forked:
    """Runs the module's ``main``, and behaves like a ``subprocess.Popen``. Its stderr goes to ``log``."""

    def __init__(self, module: str, arguments: Sequence[str], log: Path, netns: str | None = None) -> None:
        forbid_in_unit_tier(module)
        self.args = [module, *arguments]
        log.touch()
        _CONTEXT.set_forkserver_preload([__name__, "pytest", LAB_API, MINI_AGENT])
        ours, theirs = _CONTEXT.Pipe(duplex=False)
        with ours, theirs:
            self.stdout = os.fdopen(os.dup(ours.fileno()))
            given = (
                self.args,
                dict(os.environ),
                theirs,
                log,
                netns or os.path.realpath("/proc/thread-self") + "/ns/net",
            )
            self._process = _CONTEXT.Process(target=_run, args=given, daemon=True)
            self._process.start()
        self.pid = self._process.pid

    def poll(self) -> int | None:
        return self._process.exitcode

    def wait(self, timeout: float | None = None) -> int:
        self._process.join(timeout)
        if (status := self.poll()) is None:
            raise subprocess.TimeoutExpired(self.args, timeout)
        return status

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            os.kill(self.pid, number)

    def terminate(self) -> None:
        self._process.terminate()

    def kill(self) -> None:
        self._process.kill()


def _run(argv: list[str], environment: dict[str, str], output: Connection, log: Path, netns: str) -> None:
    gc.freeze()  # a collection would copy every shared page
    os.dup2(output.fileno(), 1)
    os.dup2(os.open(log, os.O_WRONLY | os.O_APPEND), 2)
    os.environ.update(environment)
    sys.argv = argv
    same = os.path.samefile(netns, "/proc/self/ns/net")  # entering even the current one needs root
    with inside(None if same else netns):
        sys.exit(importlib.import_module(argv[0]).main())
