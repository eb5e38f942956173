"""Purge the userspace datapath's megaflow cache after each flow change, if the OVS version needs it.

If megaflows overlap, older revalidators can modify the wrong one. The other then keeps its old verdict for as
long as traffic keeps it alive. OVS commit 21410ff80 fixed that. A second purge follows shortly after the
first, because a purge skips entries that a revalidator is holding.

Newer versions and the kernel datapath rely on revalidation alone. See revalidation.py.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from pathlib import Path

from agent.datapath.pipeline import unixctl
from runtime import log as logging

log = logging.get(__name__)

AGAIN = 0.3  # seconds after the last change
TIMEOUT = 2.0  # seconds; vswitchd may be about to die
VERSION_TIMEOUT = 5.0  # seconds


def needs_purge(version: str) -> bool:
    """Return whether this version of ovs-vswitchd may keep stale verdicts. An unknown version may."""
    if (found := re.search(r"(\d+)\.(\d+)\.(\d+)", version)) is None:
        return True
    release = tuple(map(int, found.groups()))
    # Snapshots from the development of 3.2 call themselves 3.1.90 or 3.2.0, with or without the fix.
    return not ((3, 1, 3) <= release < (3, 1, 90) or release >= (3, 2, 1))


class DatapathCache:
    """Purges the megaflow cache. ``control`` returns the path of ovs-vswitchd's control socket."""

    def __init__(self, control: Callable[[], Path]) -> None:
        self._control = control
        self._again: asyncio.Task[None] | None = None
        self._needs_purge = True

    async def check_version(self) -> None:
        """Ask the running ovs-vswitchd for its version. The one in OVSDB can be that of its predecessor."""
        try:
            version = await unixctl.call(self._control(), "version", timeout=VERSION_TIMEOUT)
        except unixctl.UnixctlError as error:
            log.warning("Failed to read the version of ovs-vswitchd: %s", error)
            version = ""
        self._needs_purge = needs_purge(version)
        if self._needs_purge:
            log.info("This version of ovs-vswitchd needs its cache purged after each flow change")

    async def forget(self) -> None:
        """If the version needs it, purge the cache now, and again shortly afterwards unless stopped."""
        if not self._needs_purge:
            return
        self._cancel_repeat()
        await self._purge()
        self._cancel_repeat()  # of a concurrent call
        self._again = asyncio.create_task(self._purge_again(), name="datapath-cache")

    def _cancel_repeat(self) -> None:
        if self._again is not None:
            self._again.cancel()

    async def stop(self) -> None:
        if self._again is not None:
            self._again.cancel()
            await asyncio.gather(self._again, return_exceptions=True)
            self._again = None

    async def _purge_again(self) -> None:
        await asyncio.sleep(AGAIN)
        await self._purge()

    async def _purge(self) -> None:
        try:
            await unixctl.call(self._control(), "revalidator/purge", timeout=TIMEOUT)
        except unixctl.UnixctlError as error:
            # A dead vswitchd has no cache, and the OpenFlow connection detects a hung one.
            log.warning("The datapath's cache could not be cleared after a change of flows: %s", error)
