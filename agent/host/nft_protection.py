"""Keep a copy of each nftables table that other programs cannot change or flush (``protectNFTables``).

The copies belong to the process of ``nft_owner``, and the kernel deletes them when it exits. So the agent
needs both tables: the original outlives every process, and the copy outlives ``nft flush ruleset``. One
transaction changes both. While the owner is down, the agent changes only the originals.
"""

from __future__ import annotations

import asyncio
import re
import select
import socket
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from agent.host import netlink_framing as framing
from agent.host.nft import NftError, ProtectionLost, Table, isolated
from agent.host.nft_copies import with_copy
from agent.host.nft_owner import SOCKET, TIMEOUT
from runtime import log, worker
from runtime.errors import ConfigurationError
from runtime.tasks import OnCrash, Supervisor

_POLL_INTERVAL = 0.5  # seconds
TRIAL = "antrea-owner-trial"  # stays if the agent is killed, so nothing else may use the name
_GET_TABLE, _INET = 0xA01, 1  # NFT_MSG_GETTABLE, NFPROTO_INET
_TABLE_NAME, _TABLE_OWNER = 1, 7  # NFTA_TABLE_*

logger = log.get(__name__)


class OwnerConnection:
    """A connection to antrea-nftables, which applies each change to a table and to its protected copy."""

    def __init__(self, connection: socket.socket) -> None:
        self.port = 0
        self._socket = connection
        self._thread = ThreadPoolExecutor(1, "nftables")  # also reads the responses to cancelled calls
        self._recovery: Future[None] | None = None  # done when the owner responds again after a timeout

    async def start(self, cni_socket: Path) -> None:
        """Wait for any earlier agent to disconnect, and learn ``port``. Raises like ``change``."""

        def greet() -> None:
            with suppress(ConnectionError):  # the next request reports it
                self._socket.sendall(worker.frame(bytes(cni_socket)))
            self._exchange(isolated(f"table inet {TRIAL} {{ flags owner; }}"))
            try:
                self.port = _owner_port(TRIAL)
            finally:
                self._exchange(isolated(f"delete table inet {TRIAL}"))

        await self._call(greet)

    async def change(self, table: str, commands: str) -> None:
        """Run the commands on the table and its copy. Raises NftError, ProtectionLost or TimeoutError."""
        try:
            await self._call(lambda: self._exchange(with_copy(table, commands)))
        except NftError as error:
            raise NftError(f"table {table}: {error}") from None

    async def wait_closed(self) -> None:
        """Wait until the owner has exited."""
        poll = select.poll()
        poll.register(self._socket, select.POLLRDHUP)
        while not poll.poll(0):
            await asyncio.sleep(_POLL_INTERVAL)

    def close(self) -> None:
        self._socket.shutdown(socket.SHUT_RDWR)  # ends the thread's pending calls
        self._thread.submit(self._socket.close)
        self._thread.shutdown(wait=False)

    async def _call(self, function: Callable[[], None]) -> None:
        """Run a function in the thread. Fail at once if the owner is hung: Pod policies wait for this."""
        if self._recovery is None or self._recovery.done():
            with suppress(TimeoutError):
                async with asyncio.timeout(TIMEOUT):
                    return await asyncio.wrap_future(self._thread.submit(function))
            self._recovery = self._thread.submit(lambda: None)
        raise TimeoutError(f"antrea-nftables has not responded within {TIMEOUT} s")

    def _exchange(self, script: str) -> None:
        try:
            self._socket.sendall(worker.frame(script))
            with self._socket.makefile("rb") as responses:
                error = worker.receive(responses, str)
        except (EOFError, ConnectionError) as reason:
            raise ProtectionLost(f"antrea-nftables has exited: {reason}") from None
        if error:
            # Omit the quoted commands: libnftables quotes the script's first line for every error.
            reasons = dict.fromkeys(re.findall(r"Error: .*", error)) or error.split()
            raise NftError(" ".join(reasons)[:500])


def _owner_port(table: str) -> int:
    """Return the netlink port that owns an inet table. The kernel's events name writers by their ports."""
    header = bytes([_INET, 0, 0, 0])  # struct nfgenmsg
    name = framing.attribute(_TABLE_NAME, f"{table}\0".encode())
    with framing.open_socket(framing.NETFILTER) as netlink:
        netlink.send(framing.message(_GET_TABLE, framing.REQUEST, 1, header + name))
        reply = netlink.recv(4096)
    failed = framing.HEADER.unpack_from(reply)[1] == framing.ERROR
    attributes = {} if failed else framing.attributes(reply[framing.HEADER.size + len(header) :])
    if _TABLE_OWNER not in attributes:
        raise NftError("the agent sees no table that antrea-nftables owns")
    return int.from_bytes(attributes[_TABLE_OWNER], "big")


class Protector:
    """Keeps ``Table.protection`` connected to the owner whenever that runs."""

    def __init__(self, run_dir: Path, cni_socket: Path, rewrite_tables: Callable[[], None]) -> None:
        self._path, self._cni_socket = run_dir / SOCKET, cni_socket
        self._rewrite_tables = rewrite_tables
        self._connection: OwnerConnection | None = None
        self._warned = False

    async def connect(self) -> None:
        """Connect, unless the owner is down. Raises ConfigurationError."""
        try:
            self._connection = OwnerConnection(await asyncio.to_thread(_connect, self._path))
            await self._connection.start(self._cni_socket)
        except (FileNotFoundError, ConnectionError, ProtectionLost):
            await self.close()
            if not self._warned:
                logger.warning(
                    "protectNFTables has no effect until the Pod antrea-nftables runs on this Node"
                )
            self._warned = True
        except TimeoutError as error:
            raise ConfigurationError(
                f"protectNFTables cannot start: {error}. Stop any other agent on this Node, "
                "or delete the Node's antrea-nftables Pod."
            ) from None
        except (NftError, OSError) as error:
            raise ConfigurationError(
                f"protectNFTables cannot start: {error}. It needs Linux 5.12 or later, and antrea-nftables "
                "in the Node's network namespace with NET_ADMIN. Provide these, or remove the setting."
            ) from error
        else:
            logger.info("antrea-nftables protects the nftables tables")
            Table.protection, self._warned = self._connection, False
            self._rewrite_tables()

    async def reconnect_forever(self) -> None:
        while True:
            if self._connection:
                await self._connection.wait_closed()
                await self.close()
            await asyncio.sleep(_POLL_INTERVAL)
            await self.connect()

    async def close(self) -> None:
        connection, self._connection, Table.protection = self._connection, None, None
        if connection:
            connection.close()


def _connect(path: Path) -> socket.socket:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(TIMEOUT)
        connection.connect(str(path))
        connection.settimeout(None)
        return connection.dup()


async def protect_tables(
    supervisor: Supervisor, run_dir: Path, cni_socket: Path, rewrite_tables: Callable[[], None]
) -> None:
    """Protect the tables that this process writes until the supervisor closes. Raises ConfigurationError.

    ``rewrite_tables`` is called whenever the copies may be missing."""
    protector = Protector(run_dir, cni_socket, rewrite_tables)
    supervisor.on_close("the connection to antrea-nftables", protector.close)
    await protector.connect()
    supervisor.start("nftables-protection", protector.reconnect_forever, OnCrash.END)
