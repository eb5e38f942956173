"""Find a lab's processes by the token in their environment, and signal them through pidfds.

Only the lab's processes and their children have the random token, so it also finds the orphans of a killed
supervisor. Opening the pidfd before checking the token guards against PID reuse.
"""

from __future__ import annotations

import os
import select
import signal
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from runtime import syscalls

TOKEN_VARIABLE = "ANTREA_LAB_TOKEN"


@dataclass(frozen=True, slots=True)
class ProcessInfo:
    pid: int
    start_time: int  # clock ticks since boot; with the PID, it uniquely identifies a process
    command: str


def _stat(pid: int, *numbers: int) -> list[int]:
    """Return fields of the process's stat file, numbered as in proc(5)."""
    fields = Path(f"/proc/{pid}/stat").read_text(errors="replace").rpartition(")")[2].split()
    return [int(fields[number - 3]) for number in numbers]


def start_time(pid: int) -> int:
    """Clock ticks since boot at which the process started; 0 if it is gone."""
    try:
        return _stat(pid, 22)[0]
    except OSError:
        return 0


def resident_megabytes(pid: int) -> float:
    """Resident memory; 0 if the process is gone."""
    try:
        pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    except (OSError, IndexError):
        return 0.0
    return pages * os.sysconf("SC_PAGE_SIZE") / 1e6


def _environment(pid: int) -> bytes:
    """Read the process's environment. It appears empty during an exec, so wait up to a second for that."""
    for _ in range(1000):
        if environment := Path(f"/proc/{pid}/environ").read_bytes():
            return environment
        memory, code, start, end = _stat(pid, 23, 26, 50, 51)
        if not memory or (code and start == end):  # a zombie, a kernel thread, or loaded without variables
            break
        time.sleep(0.001)
    return b""


def carries(pid: int, token: str) -> bool:
    """Whether the process has the lab's token in its environment, and is not a zombie."""
    try:
        environment = _environment(pid)
    except OSError:
        return False
    return f"{TOKEN_VARIABLE}={token}".encode() in environment.split(b"\0")


def ancestors() -> set[int]:
    """Return the PIDs of this process and its ancestors, which teardown from a lab shell must not kill."""
    found = {os.getpid()}
    pid = os.getppid()
    while pid > 1 and pid not in found:
        found.add(pid)
        try:
            pid = _stat(pid, 4)[0]
        except OSError:
            break
    return found


def of_lab(token: str) -> Iterator[ProcessInfo]:
    """The living processes of the lab, without this one and its ancestors."""
    spared = ancestors()
    for entry in os.listdir("/proc"):
        if not entry.isdigit() or int(entry) in spared or not carries(int(entry), token):
            continue
        pid = int(entry)
        try:
            command = (
                Path(f"/proc/{pid}/cmdline")
                .read_bytes()
                .replace(b"\0", b" ")
                .decode(errors="replace")
                .strip()
            )
        except OSError:
            continue
        yield ProcessInfo(pid, start_time(pid), command)


def end_all(token: str, grace: float = 0.0) -> list[ProcessInfo]:
    """Send the lab's processes SIGTERM, then SIGKILL after ``grace`` seconds, and return them.

    Runs several rounds, because a process may fork during the scan.
    """
    seen: dict[int, ProcessInfo] = {}
    rounds = [signal.SIGTERM] if grace else []
    rounds += [signal.SIGKILL] * 10
    for signum in rounds:
        descriptors = []
        for process in of_lab(token):
            seen[process.pid] = process
            try:
                descriptor = syscalls.pidfd_open(process.pid)
            except OSError:
                continue
            if carries(process.pid, token):  # checked after opening: the pidfd cannot mean another process
                try:
                    syscalls.pidfd_send_signal(descriptor, signum)
                except ProcessLookupError:
                    pass
                descriptors.append(descriptor)
            else:
                os.close(descriptor)
        if not descriptors:
            break
        _await_end(descriptors, grace if signum == signal.SIGTERM else 5.0)
    return list(seen.values())


def _await_end(descriptors: list[int], timeout: float) -> None:
    poller = select.poll()
    waiting = set(descriptors)
    for descriptor in descriptors:
        poller.register(descriptor, select.POLLIN)
    deadline = time.monotonic() + timeout
    while waiting and (left := deadline - time.monotonic()) > 0:
        for descriptor, _ in poller.poll(left * 1000):
            poller.unregister(descriptor)
            waiting.discard(descriptor)
    for descriptor in descriptors:
        os.close(descriptor)
