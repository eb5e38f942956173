"""Keep the Node's policy table on a disk that survives a reboot, and load it before a controller answers.

The file is an nft script that replaces the table. Its first line is a comment with the format version and the
SHA-256 of the rest. ``deploy/node-policies/antrea-node-policies`` reads the same format on the host. The file
exists only while the Node has rules. If it cannot be replaced, it stays, and an empty file marks it outdated.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import re
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from agent.core.nodepolicies.gaps import BOOT, FLUSH, Gaps, is_enforcing
from agent.core.nodepolicies.ruleset import ESTABLISHED_REPLIES, for_replies
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.host.nft import NftError, Table
from runtime import log
from runtime.backoff import Backoff
from runtime.files import replacing
from runtime.health import Finding
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get(__name__)

FILE = "node-policies.nft"
OUTDATED = "node-policies.outdated"
FORMAT = 1
SKIP = "antrea.skip_saved_policies"  # on the kernel's command line
COMMAND_LINE = Path("/proc/cmdline")
COOLDOWN = 1.0  # seconds between writes, because peers' addresses can change constantly
RESYNC = 60.0  # seconds
_BASE_CHAIN = re.compile(r"(^    type filter hook (\w+) .*\n)((?:    .*\n)*)", re.MULTILINE)


class SavedPolicies:
    """Saves and loads the table. ``exemptions`` has, by hook, the nftables matches of traffic that always
    passes the saved rules. Errors are logged and passed to ``on_problems``, and are never raised.
    """

    def __init__(self, directory: Path, table: str, exemptions: Mapping[str, Sequence[str]]) -> None:
        self._directory, self._path = directory, directory / FILE
        self._table, self._exemptions = Table(table), exemptions
        self._render: Callable[[], str] = str
        self._loaded = self._abandoned = False
        self._writing = threading.Lock()
        self._guard: asyncio.Task[None] | None = None
        self._guard_loop = ReconcileLoop("saved-node-policies-guard", self._restore, severity=None)
        self._guarding = asyncio.Lock()
        self._has_rules = False  # whether the table has had rules
        self._is_newest = False  # whether the kernel cannot have newer rules than the file
        self.gaps = Gaps()
        self.problem = ""
        self.on_problems: Callable[[list[str]], None] = lambda _: None
        self.loop = ReconcileLoop(
            "saved-node-policies",
            self._reconcile,
            backoff=Backoff(1, RESYNC),
            resync=RESYNC,
            cooldown=COOLDOWN,
            at_start=False,
            severity=None,
        )

    async def guard(self, supervisor: Supervisor, *, has_booted: bool) -> None:
        """Enforce the saved rules now, and restore them after a flush until `release`.

        ``has_booted``: no controller has answered since the boot. Otherwise a table that is present stays.
        """
        self._is_newest = has_booted
        if has_booted:
            await self.load(cause=BOOT)
        else:
            with suppress(Retry):
                await self._restore()
        self._guard = supervisor.start("saved-node-policies-guard", self._watch)

    def rewrite(self) -> None:
        """Write the guarded table again, so that it gets a protected copy."""
        self._table.invalidate()
        self._guard_loop.trigger_now()

    async def release(self) -> bool:
        """End `guard`, because the caller writes the table from now on. Return whether it guarded rules."""
        async with self._guarding:  # a cancelled write could take effect after the caller's
            guard, self._guard = self._guard, None
            if guard is not None:
                guard.cancel()
                await asyncio.wait([guard])
            return guard is not None and self._has_rules

    async def _watch(self) -> None:
        netlink = Netlink()
        try:
            netlink.watch.follow(HostSubscription(self._guard_loop.trigger_now, tables=(self._table,)))
            await netlink.watch.start()
            await self._guard_loop.run()
        finally:
            netlink.close()

    async def _restore(self) -> None:
        async with self._guarding:
            if not await self.exists():
                return
            if not (self._table.disturbed() and self._is_newest):
                with suppress(OSError):  # loading reports it
                    if await is_enforcing(self._table):
                        self._has_rules = True
                        return
            if not await self.load():
                raise Retry

    async def load(self, table: Table | None = None, cause: Finding = FLUSH) -> bool:
        """Replace the table with the saved rules, if there are any. Return false if a retry may help.

        ``cause`` is reported if the table was missing.
        """
        table = table or self._table
        try:
            script, outdated = await asyncio.to_thread(self._read)
            if script and not (outdated and await table.exists()):  # then the kernel may have newer rules
                was_missing = not await is_enforcing(table)
                await table.change(self._with_exemptions(script))
                self._has_rules = self._is_newest = True
                if was_missing or cause is BOOT:  # an earlier agent may have loaded it, and then exited
                    await self.gaps.note_restored(cause if was_missing else None)
                if not self._loaded:
                    logger.info("Enforcing the Node policies in %s until a controller answers", self._path)
                self._loaded = True
        except (ValueError, NftError, OSError, RuntimeError, TimeoutError) as error:
            self._report(
                f"The Node policies in {self._path} cannot be loaded: {error}. They may not be enforced "
                "until this agent reaches a controller."
            )
            return isinstance(error, ValueError)
        self._report(
            f"The Node policies in {self._path} are outdated, because later changes could not be saved. "
            "They are replaced when this agent reaches a controller."
            if outdated
            else ""
        )
        return True

    def save(self, render: Callable[[], str]) -> None:
        """Schedule saving the table's body, which ``render`` returns in a thread. No body means no file."""
        self._render = render
        self.loop.trigger()

    async def exists(self) -> bool:
        return await asyncio.to_thread(os.path.exists, self._path)

    async def abandon(self, reason: str) -> None:
        """Delete the file, and never write it again. The kernel's table stays."""
        self._abandoned = True
        try:
            await asyncio.to_thread(self._write_unless_abandoned, "")
        except OSError as error:
            logger.error("Failed to delete %s: %s. Delete it by hand", self._path, error.strerror)
        else:
            logger.info("Deleted the saved Node policies in %s, because %s", self._path, reason)

    async def discard(self) -> bool:
        """Delete the file now. Return whether there was one."""
        existed = await self.exists()
        self._render = str
        try:
            await self._reconcile()
        except Retry:
            self.loop.trigger()
        return existed

    async def _reconcile(self) -> None:
        try:
            await asyncio.to_thread(lambda: self._write_unless_abandoned(self._render()))
        except OSError as error:
            self._report(
                f"The Node policies cannot be saved in {self._directory}: {error.strerror}. After a reboot, "
                "this Node would start with outdated rules or none. Free some space there, or make it "
                "writable."
            )
            raise Retry from error
        self._report("")

    def _report(self, problem: str) -> None:
        if problem != self.problem:
            self.problem = problem
            if problem:
                logger.error("%s", problem)
            self.on_problems([problem] if problem else [])

    def _read(self) -> tuple[str, bool]:
        """Return the script to load, if any, and whether it is outdated. Raises OSError or ValueError."""
        outdated = (self._directory / OUTDATED).exists()
        try:
            content = self._path.read_bytes()
        except FileNotFoundError:
            return "", outdated
        if SKIP in (word.partition("=")[0] for word in COMMAND_LINE.read_text(errors="replace").split()):
            logger.warning("Not loading %s, because the kernel's command line has %s", self._path, SKIP)
            return "", False
        script = content.partition(b"\n")[2]
        if content != _with_header(script):
            raise ValueError("the file is damaged, or has the format of another version")
        return script.decode(), outdated

    def _write_unless_abandoned(self, body: str) -> None:
        with self._writing:
            self._write("" if self._abandoned else body)

    def _write(self, body: str) -> None:
        """Make the file match ``body``, durably. Raises OSError."""
        content = _with_header(self._with_exemptions(self._table.text(body)).encode()) if body else None
        try:
            if content is None:
                remove(self._directory)
                return
            if not _has_content(self._path, content):
                self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
                with replacing(self._path, 0o600) as file:
                    file.write(content)
                    file.flush()
                    os.fsync(file.fileno())
                _sync(self._directory)
        except OSError:
            with suppress(OSError):  # an empty file fits on most full disks
                (self._directory / OUTDATED).touch(0o600)
                _sync(self._directory)
            raise
        _delete(self._directory / OUTDATED)

    def _with_exemptions(self, script: str) -> str:
        """Add the missing exemptions. Those of a saved script may be from another configuration."""

        def add(chain: re.Match[str]) -> str:
            head, hook, rules = chain.groups()
            matches = list(self._exemptions.get(hook, ()))
            if ESTABLISHED_REPLIES in rules:  # the chain also checks the replies to the other hook's traffic
                others = self._exemptions.get("output" if hook == "input" else "input", ())
                matches += [f"{ESTABLISHED_REPLIES} {for_replies(match)}" for match in others]
            lines = (f"    {match} accept\n" for match in matches)
            return head + "".join(line for line in lines if line not in rules) + rules

        return _BASE_CHAIN.sub(add, script)


def remove(directory: Path) -> None:
    """Delete the saved rules. Other files in the directory stay. Raises OSError."""
    for path in (directory / FILE, directory / OUTDATED, *directory.glob(f".{FILE}.*")):
        _delete(path)


def _with_header(script: bytes) -> bytes:
    return f"# format {FORMAT} sha256 {hashlib.sha256(script).hexdigest()}\n".encode() + script


def _has_content(path: Path, content: bytes) -> bool:
    try:
        return path.read_bytes() == content
    except OSError:
        return False


def _delete(path: Path) -> None:
    if os.path.lexists(path):  # on a read-only file system, deleting a missing file fails
        path.unlink(missing_ok=True)
        _sync(path.parent)


def _sync(directory: Path) -> None:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
