"""Keep a copy of each nftables table that other programs cannot change or flush (``protectNFTables``).

The copies belong to the process of ``nft_owner``, and the kernel deletes them when it exits. So the agent
needs both tables: the original outlives every process, and the copy outlives ``nft flush ruleset``. One
transaction changes both. While the owner is down, the agent changes only the originals.

It does the same while the owner hangs. Packets then still pass through the outdated copies, which only the
owner's exit can delete. So the agent has kubelet restart the owner.
"""

from __future__ import annotations

import asyncio
import re
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from agent.host import netlink_framing as framing
from agent.host import nft, nft_netlink
from agent.host.nft import COPY_SUFFIX, NftError, ProtectionLost, Table, isolated
from agent.host.nft_copies import with_copy
from agent.host.nft_owner import SOCKET, UNRESPONSIVE, is_closed
from runtime import health, log, worker
from runtime.errors import ConfigurationError
from runtime.tasks import OnCrash, Supervisor

TIMEOUT = 2 * nft.TIMEOUT  # for a change of two tables
_POLL_INTERVAL = 0.5  # seconds
TRIAL = "antrea-owner-trial"  # stays if the agent is killed, so nothing else may use the name
_GET_TABLE, _INET = 0xA01, 1  # NFT_MSG_GETTABLE, NFPROTO_INET
_TABLE_NAME, _TABLE_OWNER = 1, 7  # NFTA_TABLE_*

HUNG = health.Finding(
    "nftables-protection",
    "antrea-nftables does not respond. The agent changes its nftables tables without protection, and their "
    "outdated protected copies can still drop or translate packets.",
    "If kubelet does not restart that container within a minute, delete the Node's antrea-nftables Pod.",
)

logger = log.get(__name__)


class OwnerConnection:
    """A connection to antrea-nftables, which applies each change to a table and to its protected copy."""

    def __init__(self, connection: socket.socket) -> None:
        self.port = 0
        self._socket = connection
        self._thread = ThreadPoolExecutor(1, "nftables")  # also reads the responses to cancelled calls
        self.has_timed_out = False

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
        """Run the commands on the table and its copy. Raises NftError or ProtectionLost."""
        try:
            await self._call(lambda: self._exchange(with_copy(table, commands)))
        except NftError as error:
            raise NftError(f"table {table}: {error}") from None

    async def delete_copy(self, table: str) -> None:
        """Raises like ``change``."""
        copy = table + COPY_SUFFIX
        await self._call(
            lambda: self._exchange(isolated(f"table {copy} {{ flags owner; }}\ndelete table {copy}"))
        )

    async def wait_closed(self) -> None:
        """Wait until the owner has exited, or has not responded in time."""
        while not is_closed(self._socket):
            await asyncio.sleep(_POLL_INTERVAL)

    def close(self) -> None:
        self._socket.shutdown(socket.SHUT_RDWR)  # ends the thread's pending calls
        self._thread.submit(self._socket.close)
        self._thread.shutdown(wait=False)

    async def _call(self, function: Callable[[], None]) -> None:
        """Run a function in the thread. A timeout fails all other calls too: Pod policies wait for them."""
        try:
            async with asyncio.timeout(TIMEOUT):
                await asyncio.wrap_future(self._thread.submit(function))
        except TimeoutError:
            self.has_timed_out = True
            with suppress(OSError):  # it is closed already
                self._socket.shutdown(socket.SHUT_RDWR)
            raise ProtectionLost(f"antrea-nftables has not responded within {TIMEOUT:g} s") from None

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
        self._unresponsive = run_dir / UNRESPONSIVE
        self._warned = self._is_hung = False

    def findings(self) -> list[health.Finding]:
        return [HUNG] if self._is_hung else []

    async def connect(self) -> None:
        """Connect, unless the owner is down or hangs. Raises ConfigurationError."""
        try:
            self._connection = OwnerConnection(await asyncio.to_thread(_connect, self._path))
            await self._connection.start(self._cni_socket)
            await self._delete_orphans(self._connection)
        except (BlockingIOError, TimeoutError):  # its queue of connections is full
            await self._request_restart()
        except (FileNotFoundError, ConnectionError, ProtectionLost):
            await self._disconnect()
            if not self._warned:
                logger.warning(
                    "protectNFTables has no effect until the Pod antrea-nftables runs on this Node"
                )
            self._warned = True
        except (NftError, OSError) as error:
            raise ConfigurationError(
                f"protectNFTables cannot start: {error}. It needs Linux 5.12 or later, and antrea-nftables "
                "in the Node's network namespace with NET_ADMIN. Provide these, or remove the setting."
            ) from error
        else:
            logger.info("antrea-nftables protects the nftables tables")
            Table.protection, self._warned, self._is_hung = self._connection, False, False
            self._rewrite_tables()

    async def reconnect_forever(self) -> None:
        with health.reporting(self.findings):
            while True:
                if self._connection:
                    await self._connection.wait_closed()
                    await self._disconnect()
                await asyncio.sleep(_POLL_INTERVAL)
                await self.connect()

    async def _disconnect(self) -> None:
        has_timed_out = self._connection is not None and self._connection.has_timed_out
        await self.close()
        if has_timed_out:
            await self._request_restart()
        else:
            self._is_hung = False

    async def _request_restart(self) -> None:
        if not self._is_hung:
            logger.error("%s %s", HUNG.cause, HUNG.remedy)
        self._is_hung = True
        with suppress(OSError):  # the finding names another remedy
            await asyncio.to_thread(self._unresponsive.touch)

    async def _delete_orphans(self, connection: OwnerConnection) -> None:
        """Delete the copies of the tables that were removed while the owner hung."""
        if not (self._is_hung or await asyncio.to_thread(self._unresponsive.exists)):
            return
        tables = {" ".join(each) for each in await asyncio.to_thread(nft_netlink.list_tables)}
        for table in {each.removesuffix(COPY_SUFFIX) for each in tables if " antrea" in each} - tables:
            await connection.delete_copy(table)
        await asyncio.to_thread(self._unresponsive.unlink, missing_ok=True)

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
