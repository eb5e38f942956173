"""A Linux kernel of the tests' own, in which Open vSwitch has its kernel datapath: user-mode Linux.

It runs as an ordinary process (kernel.py says where it comes from). It sees the host's files, but what it
writes stays in its memory (see ``init``); tests run in it with the interpreter and the checkout of the pytest
that starts it, and report through one directory.
"""

from __future__ import annotations

import contextlib
import json
import os
import random
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.kernel import kernel

CHECKOUT = Path(__file__).resolve().parents[2]
INSIDE = "ANTREA_KERNEL_GUEST"  # in the environment of what runs in the guest
INHERITED = ("PYTHONPATH", "ANTREA_SEED", "CI", "OPTIONAL_TIERS", "XDG_CACHE_HOME", "ANTREA_BENCHMARK_SMOKE")
MEMORY = "2G"
TIME_LIMIT = 7200.0  # seconds for the whole tier; each test has its own limit in the guest
GRACE = 5.0

Report = dict[str, Any]  # nodeid, outcome (passed, failed, skipped), text, seconds


class GuestError(Exception):
    """The guest did not come up, ended too early or took too long; the text has the end of its console."""


class DidNotBoot(GuestError):
    """No test was reached: this machine's processor or its sandbox does not carry user-mode Linux."""


def is_inside() -> bool:
    return INSIDE in os.environ


def why_not() -> str | None:
    """Why this machine cannot run the kernel tier; None if it can."""
    if is_inside():
        return None
    if os.geteuid() != 0:
        return "the kernel tier's guest reads the host's files as root: run `make kernel` as root"
    if (sys.platform, os.uname().machine) != ("linux", "x86_64"):
        return "the kernel tier runs user-mode Linux, which is for Linux on x86-64"
    return None if kernel.find() else kernel.why_not_buildable()


def memory_directory(fallback: Path) -> Path:
    """Return a directory for the guest's memory, which it executes. Docker mounts /dev/shm with noexec."""
    shared = Path("/dev/shm")
    return shared if shared.is_dir() and not os.statvfs(shared).f_flag & os.ST_NOEXEC else fallback


class Guest:
    """``directory`` is empty and the guest's alone; it keeps the console and the reports afterwards."""

    def __init__(self, directory: Path, tests: Sequence[str], module: str = "tests.kernel.inside") -> None:
        self._module = module  # what runs in it
        self.directory = directory
        self._reports: dict[str, Report] = {}
        self._read = 0  # bytes of the report file
        self._began = time.monotonic()
        (directory / "tests.json").write_text(json.dumps(list(tests)))
        self._process = self._boot()
        # Whole labs share its one processor: it gets as much of that as three other sessions.
        with contextlib.suppress(OSError):
            Path(f"/proc/{self._process.pid}/autogroup").write_text("-5")

    @property
    def console(self) -> Path:
        return self.directory / "console.log"

    def _boot(self) -> subprocess.Popen[bytes]:
        environment = {
            "GUEST_DIRECTORY": str(self.directory),
            "GUEST_CHECKOUT": str(CHECKOUT),
            "GUEST_PYTHON": sys.executable,
            "GUEST_CLOCK": str(kernel.library(kernel.CLOCK)),
            "GUEST_MODULE": self._module,
            "GUEST_SECONDS": str(int(TIME_LIMIT) + 30),
            INSIDE: "1",
            **{key: os.environ[key] for key in INHERITED if key in os.environ},
        }
        init = self.directory / "init"
        exports = [f"export {key}={shlex.quote(value)}" for key, value in environment.items()]
        program = shlex.quote(str(Path(__file__).with_name("init")))
        init.write_text("\n".join(["#!/bin/sh", *exports, f"exec /bin/sh {program}", ""]))
        init.chmod(0o700)
        # Each system call in the guest goes from one process to another and back. On one processor that is a
        # switch, between two it wakes the other one from its sleep.
        processor = random.choice(list(os.sched_getaffinity(0)))
        command = [
            "taskset", "--cpu-list", str(processor),
            str(kernel.build()), f"mem={MEMORY}", "root=none", "rootfstype=hostfs", "rootflags=/", "ro",
            f"init={init}", "quiet", "con=null", "con0=null,fd:1", f"uml_dir={self.directory}", "umid=guest",
        ]  # fmt: skip
        with open(self.console, "wb") as console:
            return subprocess.Popen(
                command,
                env={
                    "PATH": os.environ["PATH"],
                    "HOME": str(self.directory),
                    "TMPDIR": str(memory_directory(self.directory)),
                    "LD_PRELOAD": str(kernel.library(kernel.PTRACE)),
                },
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                start_new_session=True,
            )

    def wait_for(self, test: str) -> Report:
        """The report of a test, as soon as it is there. Raises GuestError."""
        while True:
            ended = self._process.poll() is not None
            self._read_reports()
            if test in self._reports:
                return self._reports[test]
            if ended:
                # What runs the tests writes its log first; without one the kernel did not get that far.
                kind = GuestError if (self.directory / "pytest.log").exists() else DidNotBoot
                raise kind(f"the guest ended without a report of {test}\n{self.last_words()}")
            if time.monotonic() > self._began + TIME_LIMIT:
                self.end(grace=0.1)
                raise GuestError(f"the guest was ended after {TIME_LIMIT:g} s\n{self.last_words()}")
            time.sleep(0.05)

    def _read_reports(self) -> None:
        with contextlib.suppress(FileNotFoundError), open(self.directory / "reports.jsonl", "rb") as file:
            file.seek(self._read)
            for line in file:
                if not line.endswith(b"\n"):
                    break
                self._read += len(line)
                report = json.loads(line)
                self._reports[report["nodeid"]] = report

    def slowdown(self) -> float:
        """How many times as long as on a free processor its work has taken so far. From about 10 on, changes
        take longer to arrive than tests wait: then these say nothing about lost packets."""
        try:
            ran, waited, _ = map(int, Path(f"/proc/{self._process.pid}/schedstat").read_text().split())
        except (OSError, ValueError):  # it has ended, or the host's kernel does not count
            return 1.0
        return (ran + waited) / max(ran, 1)

    def last_words(self, lines: int = 40) -> str:
        parts = []
        for path in (self.console, self.directory / "pytest.log"):
            with contextlib.suppress(FileNotFoundError):
                text = path.read_text(errors="replace").splitlines()[-lines:]
                parts.append("\n".join([f"--- the end of {path}", *text]))
        return "\n".join(parts)

    def end(self, grace: float = GRACE) -> None:
        """Wait ``grace`` seconds for the guest to switch itself off, then end its processes."""
        for signum in (None, signal.SIGTERM, signal.SIGKILL):
            if signum is not None and self._process.poll() is None:
                self._process.send_signal(signum)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(grace)
                break
        # The guest's processes are children of the kernel's, in its process group, which nobody else is in.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
