"""Replace or modify the agent's nftables tables, each in one transaction.

nft can crash on a set that a newer nft has written, even in another table. Two rules follow:

- nft must read no other program's table. List one table at a time, and see ``isolated`` for changes.
- Declare sets and maps with ``typeof``, and use no anonymous maps. For the other forms, nft 1.1.3 stores a
  description that crashes nft 1.0. Anonymous sets are safe.
"""

from __future__ import annotations

import re
import shutil
import signal
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import ClassVar, Protocol

from agent.host.nft_drops import PREFIX
from runtime import subprocesses
from runtime.health import Finding, Incident, Severity

TIMEOUT = 10.0  # seconds
COPY_SUFFIX = "-protected"  # see ``nft_protection``
EMPTY_TABLE = "inet antrea-empty"  # see ``isolated``
UNKNOWN_PORT = -1  # stands for the writers of lost events
# A counter outside a comment, and not one of ``nft_drops``.
_COUNTER = re.compile(
    rb'^[^"\n]*\bcounter packets (\d+) bytes (\d+)\b(?![^"\n]*"%s)' % PREFIX.encode(), re.MULTILINE
)
_NO_TABLE = re.compile(rb"^Error: (Could not process rule: )?No such file or directory", re.MULTILINE)


class NftError(Exception):
    """nft is missing, failed, or rejected the rules."""


class NftMissing(NftError):
    """The nft command is not installed."""


class NftCrashed(NftError):
    """A signal ended nft, which says nothing about the rules or the kernel."""


class ProtectionLost(Exception):
    """The owner of the protected copies has exited or hangs, so only the original table can change."""


async def version() -> str:
    """Return the output of ``nft --version``. Raises NftError, OSError, TimeoutError."""
    return (await _run("", "--version")).decode(errors="replace").strip()


def isolated(script: str) -> str:
    """Return a script for which nft reads no existing table, so it must declare the tables and sets it uses.

    nft loads the sets of all tables before a change, unless the last command lists one table.
    """
    return f"{script}\ntable {EMPTY_TABLE}\nlist table {EMPTY_TABLE}\n"


class Protection(Protocol):
    """A process that changes a table together with its protected copy."""

    port: int  # of its netlink socket

    async def change(self, table: str, commands: str) -> None: ...


class Table:
    """Manages one nftables table, identified by family and name: ``Table("inet antrea")``."""

    protection: ClassVar[Protection | None] = None  # set for the whole process by ``protect_tables``
    # Gets a table's name before its counters are deleted. Set for the whole process by the feature Drops.
    before_deletion: ClassVar[Callable[[str], Awaitable[None]] | None] = None

    def __init__(self, name: str, guards_against: str = "") -> None:
        """``guards_against`` names the packets that pass without the table. If it is set, ``gaps`` reports
        each change that another process makes.
        """
        self.name = name
        self.gaps = Incident()
        self._guards_against = guards_against
        self.writers: list[int] = []  # netlink ports of ``protection`` during the current changes
        self._runs = 0  # successful runs of nft whose events are not yet judged
        self._changing = 0
        self._makers: set[int] = set()  # ports of writers that are not yet judged
        self._disturbed = False
        self._disturbances = 0
        self.foreign_changes = 0  # by other processes; unlike ``disturbed``, it ignores lost events
        self._listen: Callable[[], None] = lambda: None
        self._notify: Callable[[], None] = lambda: None
        self._applied = ""
        self._listing = b""  # nft's listing after the last replacement

    def text(self, chains: str) -> str:
        """Return the nft script that creates or replaces the table."""
        return f"table {self.name}\ndelete table {self.name}\ntable {self.name} {{\n{chains}}}\n"

    async def replace(self, chains: str) -> None:
        """Make the table contain exactly these chains, undoing external changes. If it already does, this
        costs one listing. Raises NftError, OSError, TimeoutError.
        """
        with suppress(NftError):  # a table that cannot be listed is still repaired; the next listing raises
            if chains == self._applied and self._listing and await self._list() == self._listing:
                return
        self._applied, before = "", self._disturbances
        await self.change(self.text(chains))
        self._listing = await self._list()
        self._listen()
        if self._disturbances == before:  # otherwise the listing may include external changes
            self._applied = chains

    async def check(self, chains: str) -> None:
        """Validate the chains with nft and the kernel without applying them. Raises like ``replace``."""
        await _run(isolated(self.text(chains)), "--check", "-f", "-")

    async def exists(self) -> bool:
        """Return whether the table or its protected copy exists. Raises like ``replace``."""
        return await _exists(self.name) or bool(self.protection and await _exists(self.name + COPY_SUFFIX))

    async def has_chain(self, name: str) -> bool:
        """Raises like ``replace``."""
        return f"chain {name} {{".encode() in await _run("", "--terse", "list", "table", *self.name.split())

    async def contains(self, text: str) -> bool:
        """Return whether a rule of the table or its protected copy has this text. Raises like ``replace``."""
        for name in (self.name, self.name + COPY_SUFFIX):
            if text.encode() in await _run("", "--terse", "list", "table", *name.split()):
                return True
        return False

    async def counters(self) -> list[tuple[int, int]]:
        """Return packets and bytes of each counter without a reason, in order. Raises like ``replace``."""
        listing = await _run("", "--terse", "list", "table", *self.name.split())
        return [(int(packets), int(size)) for packets, size in _COUNTER.findall(listing)]

    async def packets_by_comment(self) -> dict[str, int]:
        """Return the packet counts summed by rule comment. Raises like ``replace``."""
        listed = (await _run("", "list", "table", *self.name.split())).decode()
        found: dict[str, int] = {}
        for packets, comment in re.findall(r'counter packets (\d+) .*comment "(.*)"', listed):
            found[comment] = found.get(comment, 0) + int(packets)
        return found

    async def change(self, commands: str) -> None:
        """Run nft commands on the table in one transaction. Raises like ``replace``.

        Commands that start by declaring the table are ``isolated``; all of the agent's do.
        """
        if commands.startswith(f"table {self.name}"):
            commands = isolated(commands)
        if Table.before_deletion and f"\ndelete table {self.name}\n" in commands:
            await Table.before_deletion(self.name)
        self._changing += 1
        try:
            if self.protection:
                self.writers.append(self.protection.port)
                with suppress(ProtectionLost):
                    return await self.protection.change(self.name, commands)
            await _run(commands, "-f", "-")
            self._runs += 1
        finally:
            self._listen()  # the kernel queues its events before nft exits
            self._changing -= 1
            self._judge()

    async def change_elements(self, commands: str, sets: Mapping[str, str], base_chain: str) -> None:
        """Run commands that add and delete elements. ``sets`` has the ``typeof`` of each set by name.

        Raises like ``replace``, also if ``base_chain``, whose policy must be accept, no longer exists.
        """
        declared = "".join(f"  set {name} {{ typeof {key}; }}\n" for name, key in sets.items())
        # The declarations would recreate a deleted table, but a new chain without a hook takes no policy.
        declared += f"  chain {base_chain} {{ policy accept; }}\n"
        await self.change(f"table {self.name} {{\n{declared}}}\n{commands}")

    async def remove(self) -> None:
        """Delete the table if it exists. Raises like ``replace``."""
        self._applied = ""
        await self.change(f"table {self.name}\ndelete table {self.name}\n")

    # For ``agent.host.hostwatch``, which reports each change and the process that made it.

    def follow(self, listen: Callable[[], None], tell: Callable[[], None]) -> None:
        """Enable the detection of changes that other processes make to this table.

        ``listen`` must pass pending nftables events to ``heard``. ``tell`` is called after such a change.
        """
        self._listen, self._notify = listen, tell

    def heard(self, port: int) -> None:
        """Record that the process with this netlink port changed the table."""
        self._makers.add(port)
        self._judge()

    def invalidate(self) -> None:
        """Make the table's owner write the whole table at its next sync."""
        self._applied, self._disturbed = "", True
        self._disturbances += 1

    def disturbed(self) -> bool:
        """Return whether another process has changed the table since the last call."""
        disturbed, self._disturbed = self._disturbed, False
        return disturbed

    def _judge(self) -> None:
        if self._changing:
            return
        # Count the writers, because nft's port does not identify it: the kernel assigns the PID, which
        # repeats in other PID namespaces, or a random number if that port is taken.
        makers, runs = self._makers.difference(self.writers), self._runs
        self._makers, self._runs = set(), 0
        self.writers.clear()
        if len(makers - {UNKNOWN_PORT}) > runs:
            self.foreign_changes += 1
            if self._guards_against and not self.protection:
                self.gaps.report(_gap(self.name, self._guards_against))
        if len(makers) > runs or UNKNOWN_PORT in makers:
            self._disturbed = True
            self._disturbances += 1
            self._notify()

    async def _list(self) -> bytes:
        """Return the table's listing without counters; empty if the table does not exist."""
        return await _run("", "--stateless", "list", "table", *self.name.split())


def _gap(table: str, packets: str) -> Finding:
    return Finding(
        "tunnel-guard-gap",
        f"Another program has deleted or changed the nftables table {table}. Until the agent restored it, "
        f"{packets} could pass.",
        "Make the firewall delete only its own tables, or set protectNFTables: true in antrea-agent.conf.",
        Severity.WARNING,
    )


async def _exists(table: str) -> bool:
    return bool(await _run("", "--terse", "list", "table", *table.split()))


async def _run(text: str, *arguments: str) -> bytes:
    """Run nft and return its output. Listing a missing table returns nothing; any other failure raises
    NftError with nft's message."""
    program = shutil.which("nft") or shutil.which("nft", path="/usr/sbin:/sbin")
    if program is None:
        raise NftMissing("the command nft is missing (Debian's package nftables)")
    try:
        process = await subprocesses.run([program, *arguments], stdin=text.encode(), timeout=TIMEOUT)
    except TimeoutError:
        raise TimeoutError(f"nft has not finished within {TIMEOUT:g} s") from None
    if process.returncode == 0:
        return process.stdout
    if process.returncode < 0:
        raise NftCrashed(f"nft crashed ({signal.strsignal(-process.returncode)})")
    if "list" in arguments and _NO_TABLE.search(process.stderr):
        return b""
    message = process.stderr.decode(errors="replace").strip().replace("\n", " ")[:500]
    raise NftError(message or f"nft {' '.join(arguments)} exited with status {process.returncode}")
