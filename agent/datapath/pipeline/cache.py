"""Purge the userspace datapath's megaflow cache after each flow change.

The revalidators of OVS 3.1 miss some entries. After about 3% of random policy changes, some Pod pairs kept
the old verdict, in both directions, for as long as traffic kept the entry alive. ``revalidator/purge`` fixed
every case. Upstream's end-to-end suite hit the same problem on this datapath. A second purge follows shortly
after the first, because a purge skips entries that a revalidator is holding.

The kernel datapath does not need this. See also revalidation.py.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

from agent.datapath.pipeline import unixctl
from runtime import log as logging

log = logging.get(__name__)

AGAIN = 0.3  # seconds after the last change
TIMEOUT = 2.0  # seconds; vswitchd may be about to die


class DatapathCache:
    """Purges the megaflow cache. ``control`` returns the path of ovs-vswitchd's control socket."""

    def __init__(self, control: Callable[[], Path]) -> None:
        self._control = control
        self._again: asyncio.Task[None] | None = None

    async def forget(self) -> None:
        """Purge the megaflow cache now, and again shortly afterwards unless ``stop`` is called."""
        if self._again is not None:
            self._again.cancel()
        await self._purge()
        self._again = asyncio.create_task(self._purge_again(), name="datapath-cache")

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
