"""Tables of nftables that belong to the agent: each is replaced as a whole, or a part of it changed, in one
transaction."""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable

from runtime import subprocesses

TIMEOUT = 10.0  # seconds
_COUNTER = re.compile(rb'^[^"\n]*\bcounter packets (\d+) bytes (\d+)', re.MULTILINE)  # not in a comment


class NftError(Exception):
    """nft is missing or refused the rules."""


class NftMissing(NftError):
    """There is no nft."""


async def version() -> str:
    """As nft says it. Raises NftMissing, OSError, TimeoutError."""
    return (await _run("", "--version")).decode(errors="replace").strip()


class Table:
    """One table, by family and name: ``Table("inet antrea")``."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.writers: list[int] = []  # the latest processes through which the agent changed it
        self._changing = 0
        self._makers: set[int] = set()  # who has changed it meanwhile
        self._disturbed = False
        self._disturbances = 0
        self._listen: Callable[[], None] = lambda: None
        self._tell: Callable[[], None] = lambda: None
        self._applied = ""
        self._listing = b""  # as nft shows what has been applied

    def text(self, chains: str) -> str:
        """What nft reads to replace the table, whether there is one or not."""
        return f"table {self.name}\ndelete table {self.name}\ntable {self.name} {{\n{chains}}}\n"

    async def replace(self, chains: str) -> None:
        """The table has these chains and nothing else, whatever others have done to it. Where it has them
        already, that costs one look at the kernel. Raises NftError, OSError, TimeoutError."""
        if chains == self._applied and self._listing and await self._list() == self._listing:
            return
        self._applied, before = "", self._disturbances
        await self.change(self.text(chains))
        self._listing = await self._list()
        self._listen()
        if self._disturbances == before:  # else the listing may show somebody else's work
            self._applied = chains

    async def check(self, chains: str) -> None:
        """Whether kernel and nft would take this; nothing is changed. Raises as ``replace`` does."""
        await _run(self.text(chains), "--check", "-f", "-")

    async def exists(self) -> bool:
        """Raises as ``replace`` does."""
        return bool(await _run("", "--terse", "list", "table", *self.name.split()))

    async def counters(self) -> list[tuple[int, int]]:
        """Packets and bytes of the rules that count, in their order. Raises as ``replace`` does."""
        listing = await _run("", "--terse", "list", "table", *self.name.split())
        return [(int(packets), int(size)) for packets, size in _COUNTER.findall(listing)]

    async def packets_by_comment(self) -> dict[str, int]:
        """The packets that its rules have counted, by their comments. Raises as ``replace`` does."""
        listed = (await _run("", "list", "table", *self.name.split())).decode()
        found: dict[str, int] = {}
        for packets, comment in re.findall(r'counter packets (\d+) .*comment "(.*)"', listed):
            found[comment] = found.get(comment, 0) + int(packets)
        return found

    async def change(self, commands: str) -> None:
        """Any of nft's commands that concern the table, all or none. Raises as ``replace`` does."""
        if not self._changing:
            self.writers.clear()
        self._changing += 1
        try:
            await _run(commands, "-f", "-", writers=self.writers)
        finally:
            self._listen()  # the kernel has told of a change before nft ends
            self._changing -= 1
            self._judge()

    async def remove(self) -> None:
        """Whether there is one or not. Raises as ``replace`` does."""
        self._applied = ""
        await self.change(f"table {self.name}\ndelete table {self.name}\n")

    # For ``agent.nodes.hostwatch``, which hears of each change and of the process that made it.

    def follow(self, listen: Callable[[], None], tell: Callable[[], None]) -> None:
        """``listen`` brings what has been said by now to ``heard``; ``tell`` is called when somebody else has
        changed the table."""
        self._listen, self._tell = listen, tell

    def heard(self, port: int) -> None:
        """nft's process has changed the table."""
        self._makers.add(port)
        self._judge()

    def disturbed(self) -> bool:
        """Whether somebody else has changed the table since the last call."""
        disturbed, self._disturbed = self._disturbed, False
        return disturbed

    def _judge(self) -> None:
        if self._changing:
            return
        makers, self._makers = self._makers, set()
        if not makers.issubset(self.writers):
            self._disturbed = True
            self._disturbances += 1
            self._tell()

    async def _list(self) -> bytes:
        """What is in the kernel, without counters; nothing where there is no such table."""
        return await _run("", "--stateless", "list", "table", *self.name.split())


async def _run(text: str, *arguments: str, writers: list[int] | None = None) -> bytes:
    """Run nft; what it prints, which is nothing where there is nothing to show. Raises NftError with what it
    said of rules that it refused."""
    program = shutil.which("nft") or shutil.which("nft", path="/usr/sbin:/sbin")
    if program is None:
        raise NftMissing("the command nft is missing (Debian's package nftables)")
    started = None if writers is None else writers.append
    try:
        process = await subprocesses.run(
            [program, *arguments], stdin=text.encode(), timeout=TIMEOUT, started=started
        )
    except TimeoutError:
        raise TimeoutError(f"nft has not finished within {TIMEOUT:g} s") from None
    if process.returncode != 0 and text:
        raise NftError(process.stderr.decode(errors="replace").strip().replace("\n", " ")[:500])
    return process.stdout if process.returncode == 0 else b""
