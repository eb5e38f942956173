"""Run all netlink operations in one worker thread, including those in Pods' network namespaces.

pyroute2's asyncio sockets do not work on uvloop, and network namespaces are per thread. The worker enters a
namespace only for the duration of one job. pyroute2's own namespace support forks, which a multithreaded
process of 100 MB should avoid.
"""

from __future__ import annotations

import asyncio
import ctypes
import os
import socket
import stat
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from typing import Any, TypeVar

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.host.hostwatch import HostWatch
from agent.host.netlink_framing import bind_own_port
from runtime import garbage

T = TypeVar("T")

CLONE_NEWNET = 0x40000000
_libc = ctypes.CDLL(None, use_errno=True)


class NetworkNamespaceGone(Exception):
    """The network namespace at a path does not exist (any more)."""


class Netlink:
    """Runs jobs one at a time in the netlink thread: ``await netlink.run(job)`` calls ``job(iproute)``.

    ``watch`` reports changes in the thread's original network namespace.
    """

    def __init__(self, timeout: float = 20.0) -> None:
        self.timeout = timeout
        self.watch = HostWatch(self._call)
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="netlink", initializer=_save_host_namespace)

    async def run(self, errand: Callable[[IPRoute], T], netns: str | None = None) -> T:
        """Run a job and return its result. With ``netns``, run it in the namespace at that path.

        Raises NetworkNamespaceGone, TimeoutError, OSError, or the job's exception.
        """
        return await self.call(lambda: _with_socket(errand), netns)

    async def call(self, job: Callable[[], T], netns: str | None = None) -> T:
        """Like ``run``, for a job that does not need pyroute2, whose socket is slow to create."""
        future: asyncio.Future[T] = asyncio.get_running_loop().run_in_executor(
            self._executor, _perform, job, netns
        )
        async with asyncio.timeout(self.timeout):  # wait_for loses a cancellation in Python 3.11
            return await asyncio.shield(future)

    def _call(self, errand: Callable[[], Any]) -> asyncio.Future[Any]:
        return asyncio.get_running_loop().run_in_executor(self._executor, errand)

    def close(self) -> None:
        self.watch.close()
        self._executor.shutdown(wait=False, cancel_futures=True)


_thread = threading.local()


def _save_host_namespace() -> None:
    _thread.home = os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)


def _perform(job: Callable[[], Any], netns: str | None) -> Any:
    try:
        with nullcontext() if netns is None else entered(netns):
            return job()
    except NetlinkError as error:
        raise OSError(error.code, str(error)) from error


@contextmanager
def entered(netns: str) -> Iterator[None]:
    """Move the netlink thread from the Node's namespace into another. Raises NetworkNamespaceGone."""
    move_to_namespace(netns)
    try:
        yield
    finally:
        _setns(_thread.home)


def move_to_namespace(netns: str) -> None:
    """Move the calling thread into a network namespace. Raises NetworkNamespaceGone."""
    fd = open_namespace(netns)
    try:
        _setns(fd)
    except OSError as error:  # a mount point left behind without its namespace is a plain file
        raise NetworkNamespaceGone(f"{netns} is no network namespace (any more).") from error
    finally:
        os.close(fd)


def _with_socket(errand: Callable[[IPRoute], T]) -> T:
    # Use a selector loop: a process-wide uvloop policy would give pyroute2 a loop without netlink support.
    loop = asyncio.SelectorEventLoop()
    try:
        # Every message of pyroute2 is a reference cycle, and a dump can have thousands.
        with garbage.temporary_cycles(), IPRoute(use_event_loop=loop) as ipr:
            with socket.fromfd(ipr.fileno(), socket.AF_NETLINK, socket.SOCK_DGRAM) as duplicate:
                bind_own_port(duplicate)  # IPRoute.bind ignores a given port
            return errand(ipr)
    finally:
        loop.close()


def open_namespace(path: str) -> int:
    """Return a file descriptor for the network namespace at ``path``. Raises NetworkNamespaceGone.

    Namespaces appear as regular files. Other types are rejected: opening a pipe would block the netlink
    thread.
    """
    try:
        if not stat.S_ISREG(os.stat(path).st_mode):
            raise NetworkNamespaceGone(f"{path} is no network namespace.")
        return os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
    except (FileNotFoundError, NotADirectoryError, ProcessLookupError) as error:
        raise NetworkNamespaceGone(f"The network namespace {path} does not exist.") from error


def _setns(fd: int) -> None:
    if _libc.setns(fd, CLONE_NEWNET) != 0:
        code = ctypes.get_errno()
        raise OSError(code, f"entering a network namespace failed: {os.strerror(code)}")
