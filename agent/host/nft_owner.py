"""start_nft_owner: own the tables of protectNFTables, also while the agent is down (the antrea-nftables Pod).

The kernel accepts changes to a table with ``flags owner`` only from the netlink socket that created it, and
deletes the table when that socket closes. So this process runs the agent's nft scripts with libnftables.

It serves one agent at a time, which stays connected while it runs. Messages are the frames of
``runtime.worker``. The agent sends the path of its CNI socket, and then scripts. The response to a script is
its error, or an empty string. These Pods keep running through upgrades, so the protocol must stay compatible.

If this process hangs, the agent creates the file ``UNRESPONSIVE``, which fails the Pod's liveness probe.
"""

from __future__ import annotations

import ctypes
import os
import select
import signal
import socket
import sys
from contextlib import suppress
from pathlib import Path

import click
import msgspec

from agent.host.agent_lock import serves_cni
from agent.host.nft import isolated
from runtime import log, worker

SOCKET = Path("nftables", "owner.sock")  # in the agent's run directory
UNRESPONSIVE = SOCKET.with_name("unresponsive")
TIMEOUT = 60  # seconds for one script
_CHECK_INTERVAL = 0.5  # seconds
_CHECKS_BEFORE_RELEASE = 3  # a killed agent's connection can close just before its CNI socket
_NO_CHANGE = isolated("table inet antrea-owner-check\ndelete table inet antrea-owner-check\n")

logger = log.get("agent.host.nft_owner")  # __name__ is "__main__" when this module runs as a program


class _Context:
    """A libnftables context, which has its own netlink socket. Raises OSError if the library is missing."""

    def __init__(self) -> None:
        self._library = ctypes.CDLL("libnftables.so.1")
        self._library.nft_ctx_new.restype = ctypes.c_void_p
        self._library.nft_ctx_get_error_buffer.restype = ctypes.c_char_p
        self._context = ctypes.c_void_p(self._library.nft_ctx_new(0))
        self._library.nft_ctx_buffer_output(self._context)
        self._library.nft_ctx_buffer_error(self._context)

    def run(self, script: str) -> str:
        """Run a script, and return its error, or an empty string."""
        if self._succeeds(script):
            return ""
        error: bytes = self._library.nft_ctx_get_error_buffer(self._context)
        # If the kernel's errors overflow the socket, the library leaves them unread, and each fails one later
        # script. A script causes fewer errors than it has characters.
        for _ in script:
            if self._succeeds(_NO_CHANGE):
                break
        return error.decode(errors="replace") or "libnftables gave no reason"

    def _succeeds(self, script: str) -> bool:
        return not self._library.nft_run_cmd_from_buffer(self._context, script.encode())

    def close(self) -> None:
        """Close the socket, which deletes its tables."""
        self._library.nft_ctx_free(self._context)


class Owner:
    """Keeps the protected tables until an agent runs that does not update them."""

    def __init__(self) -> None:
        self._context = _Context()
        self._cni_socket = b""  # of the last agent; empty if there are no tables

    def serve(self, listener: socket.socket) -> None:
        checks = 0
        while True:
            if select.select([listener], [], [], _CHECK_INTERVAL)[0]:
                self._serve_agent(listener.accept()[0])
                checks = 0
                continue
            checks = checks + 1 if self._cni_socket and serves_cni(self._cni_socket) else 0
            if checks == _CHECKS_BEFORE_RELEASE:
                logger.warning("The agent runs without protectNFTables: deleting the protected tables")
                self._context.close()
                self._context, self._cni_socket = _Context(), b""

    def _serve_agent(self, connection: socket.socket) -> None:
        with connection, connection.makefile("rb") as requests:
            try:
                self._cni_socket = worker.receive(requests, bytes)
                logger.info("An agent has connected")
                while True:
                    script = worker.receive(requests, str)
                    if is_closed(connection):  # the agent has given up, and may have written newer rules
                        raise EOFError
                    self._run(script, connection)
            except (EOFError, ConnectionError):
                logger.info("The agent has disconnected; its protected tables stay")
            except msgspec.DecodeError as error:
                logger.warning("Closing a connection that sent an invalid request: %s", error)

    def _run(self, script: str, connection: socket.socket) -> None:
        """Run a script in a child, which shares the socket. Its exit frees the library's cache."""
        if (child := os.fork()) == 0:
            signal.alarm(TIMEOUT)
            error = self._context.run(script)
            signal.alarm(0)
            with suppress(OSError):
                connection.sendall(worker.frame(error))
            os._exit(0)
        # The socket may now hold replies that the library would take for those to the next script.
        if status := os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]):
            sys.exit(f"libnftables exited with status {status}; the agent protects its tables again later")


def is_closed(connection: socket.socket) -> bool:
    """Return whether the other process has closed the connection."""
    poll = select.poll()
    poll.register(connection, select.POLLRDHUP)
    return bool(poll.poll(0))


def _listen(path: Path) -> socket.socket:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.parent.chmod(0o700)
    path.unlink(missing_ok=True)
    path.with_name(UNRESPONSIVE.name).unlink(missing_ok=True)
    return socket.create_server(str(path), family=socket.AF_UNIX)


@click.command("start_nft_owner", context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--run-dir", default="/var/run/antrea", show_default=True, help="the agent's run directory")
def main(run_dir: str) -> None:
    """Own this Node's protected nftables tables until SIGTERM."""
    log.setup()
    try:
        owner = Owner()
    except OSError as error:
        raise click.ClickException(f"{error}. Install libnftables 0.9.9 or later.") from error
    path = run_dir / SOCKET
    try:
        listener = _listen(path)
    except OSError as error:
        raise click.ClickException(f"cannot listen on {path}: {error}. Check --run-dir.") from error
    logger.info("Listening on %s", path)
    owner.serve(listener)


if __name__ == "__main__":
    main()
