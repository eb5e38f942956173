"""Wait until the datapath's cached flows agree with the committed ones.

OVS confirms a commit first, and revalidates its cache afterwards. Until then, packets get their old verdicts.
That takes milliseconds, or seconds on a busy Node.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

from agent.datapath.pipeline import unixctl
from agent.datapath.pipeline.results import ProgrammerError

TIMEOUT = 10.0  # seconds for one round
FIRST_WAKE = 0.001  # seconds


class Revalidation:
    """``control`` returns the control socket of ovs-vswitchd. ``wake`` starts a round of revalidation."""

    def __init__(self, control: Callable[[], Path], wake: Callable[[], object]) -> None:
        self._control, self._wake = control, wake
        self._changes = self._revalidated = 0
        self._lock = asyncio.Lock()

    def note_change(self) -> None:
        self._changes += 1

    async def wait(self) -> None:
        """Return when all changes so far apply to every packet. Raises ProgrammerError."""
        wanted = self._changes
        if self._revalidated >= wanted:
            return
        async with self._lock:
            if self._revalidated < wanted:
                covered = self._changes
                try:
                    await self._revalidate()
                except unixctl.UnixctlError as error:
                    raise ProgrammerError(f"Open vSwitch has not revalidated its flows: {error}") from error
                self._revalidated = covered

    async def _revalidate(self) -> None:
        try:
            await self._end_of_round()  # this round may have begun before the changes
            await self._end_of_round()
        except unixctl.Refusal:  # OVS cannot wait if it has bridges on two datapaths
            await unixctl.call(self._control(), "revalidator/purge", timeout=TIMEOUT)

    async def _end_of_round(self) -> None:
        reply = asyncio.create_task(unixctl.call(self._control(), "revalidator/wait", timeout=TIMEOUT))
        try:
            delay = FIRST_WAKE
            while not (await asyncio.wait([reply], timeout=delay))[0]:
                self._wake()  # idle revalidators sleep for up to half a second
                delay *= 4
            reply.result()
        finally:
            reply.cancel()
            await asyncio.gather(reply, return_exceptions=True)
