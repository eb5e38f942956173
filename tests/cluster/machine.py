"""A *machine*: processes with a network, mounts, a host name and process ids of their own.

The first of them waits for the end of its input, and nobody but this process holds the other end. So whatever
ends this process ends the machine: the kernel ends all that runs in it, and takes its links and mounts away.
"""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import IO, Any

from tests.support.waiting import wait_until

ALONE = (
    "unshare", "--mount", "--propagation", "private", "--net", "--uts", "--ipc", "--pid", "--fork",
    "--mount-proc",
)  # fmt: skip
START = """\
set -eu
hostname "$0"
ip link set lo up
# Inherited mounts would keep other tests' network namespaces alive. umount fails if one is deleted meanwhile.
umount -a -l -t nsfs || test -z "$(findmnt -t nsfs)"
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p /run/lock /run/netns
disk=$1
for place in $2; do
    mkdir -p "$disk/changes$place" "$disk/work$place"
    layers="lowerdir=$place,upperdir=$disk/changes$place,workdir=$disk/work$place"
    mount -t overlay -o "$layers" overlay "$place"
done
shift 2
for place in "$@"; do
    mkdir -p "$place" "$disk$place"
    mount --bind "$disk$place" "$place"
done
mount --make-rshared /
echo ready
# With SIGCHLD ignored, the kernel reaps orphans. dash's trap cannot ignore that signal.
exec env --ignore-signal=CHLD cat
"""
# What a node keeps, at the places where programs and hostPath volumes look for it.
PLACES = (
    "/etc/cni", "/opt/cni", "/var/lib/kubelet", "/var/lib/containerd", "/var/lib/cni", "/var/log",
    "/var/lib/antrea", "/lib/modules",
)  # fmt: skip
GRACE = 120.0  # seconds for the kernel to end the processes and remove the mounts


class MachineError(Exception):
    """A machine did not start, or a command in it failed; the text has what it said."""


class Machine:
    """``directory`` has its disk, and a log for each program. A later machine can start from the same one.

    ``places`` are directories that begin empty. ``overlays`` begin with the host's files, and changes to them
    go to the machine's disk.
    """

    def __init__(
        self, name: str, directory: Path, places: Sequence[str] = PLACES, overlays: Sequence[str] = ()
    ) -> None:
        self.name = name
        self.directory = directory
        self.logs = directory / "logs"
        self.logs.mkdir(parents=True, exist_ok=True)
        self._spawned: dict[str, subprocess.Popen[bytes]] = {}
        with self._log("machine") as log:
            self._first = subprocess.Popen(
                [*ALONE, "sh", "-c", START, name, str(directory / "disk"), " ".join(overlays), *places],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, start_new_session=True,
            )  # fmt: skip
        assert self._first.stdout is not None
        if self._first.stdout.readline() != b"ready\n":
            self.end()
            raise MachineError(f"the machine {name} did not start: {self.log('machine')}")

    @property
    def pid(self) -> int:
        """A process in its network, for `ip link … netns PID`."""
        return self._first.pid

    def _enter(self, command: tuple[str | Path, ...]) -> list[str]:
        # The process that made the namespaces is in all of them but one, where only its children are.
        processes = f"--pid=/proc/{self.pid}/ns/pid_for_children"
        enter = ["nsenter", "--target", str(self.pid), "--mount", "--net", "--uts", "--ipc", processes, "--"]
        return [*enter, *map(str, command)]

    def run(
        self,
        *command: str | Path,
        input: str | None = None,
        check: bool = True,
        timeout: float = 300,
        **options: Any,
    ) -> subprocess.CompletedProcess[str]:
        """Raises MachineError where the command fails, unless ``check`` is off."""
        done = subprocess.run(
            self._enter(command), input=input, stdin=None if input is not None else subprocess.DEVNULL,
            capture_output=True, text=True, errors="replace", check=False, timeout=timeout, **options,
        )  # fmt: skip
        if check and done.returncode != 0:
            said = (done.stderr or done.stdout).strip()[-2000:]
            raise MachineError(f"`{' '.join(map(str, command))}` on {self.name}: {said}")
        return done

    def shell(self, script: str, *arguments: str) -> str:
        return self.run("sh", "-euc", script, "sh", *arguments).stdout

    def popen(self, *command: str | Path) -> subprocess.Popen[str]:
        """A command to talk with."""
        return subprocess.Popen(
            self._enter(command), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def spawn(self, program: str, *command: str | Path) -> None:
        """Starts a program that runs as long as the machine; its output is in ``log(program)``."""
        with self._log(program) as log:
            self._spawned[program] = subprocess.Popen(
                self._enter(command), stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )

    def still_runs(self) -> None:
        """Raises MachineError with the end of the log of a program that has ended."""
        for program, process in self._spawned.items():
            if process.poll() is not None:
                raise MachineError(
                    f"{program} on {self.name} ended with {process.returncode}: {self.log(program)}"
                )

    def _log(self, program: str) -> IO[bytes]:
        return (self.logs / f"{program}.log").open("ab")

    def log(self, program: str) -> str:
        """The end of what a program has said."""
        return (self.logs / f"{program}.log").read_text(errors="replace")[-3000:]

    def wait_for_success(self, *command: str | Path, seconds: float = 180) -> None:
        """Tries a command until it succeeds. Raises MachineError when a program has ended or time is over."""

        def error() -> str | None:
            done = self.run(*command, check=False)
            if done.returncode == 0:
                return None
            self.still_runs()
            return done.stderr.strip()

        try:
            wait_until(error, equals=None, timeout=seconds, interval=0.2)
        except AssertionError as timeout:
            raise MachineError(f"`{' '.join(map(str, command))}` on {self.name}: {timeout}") from None

    def end(self) -> None:
        """All of it, at once."""
        assert self._first.stdin is not None
        self._first.stdin.close()
        self._first.wait(GRACE)
        for process in self._spawned.values():
            process.wait(GRACE)
