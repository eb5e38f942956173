"""Control Node readiness by publishing or withdrawing the CNI configuration file.

``install_cni --when-ready`` stages the file in the run directory. The agent publishes it once other Nodes are
reachable, and withdraws it during a long outage. It stays when the agent exits, because forwarding continues.
(CNI STATUS serves the same purpose, but needs containerd 2.)
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import stat
from collections.abc import Callable
from pathlib import Path

from runtime import log
from runtime.files import replace_file

logger = log.get(__name__)

PACE = 0.5  # seconds between checks
GRACE = 10.0  # seconds to tolerate a problem; restarting vswitchd takes less


async def publish_while_well(staged: Path, published: Path, problem: Callable[[], str | None]) -> None:
    """Keep the file published while ``problem`` reports no outage. Runs forever; raises OSError."""
    current = False  # write it once, to keep plugins that are chained into it later
    while True:
        try:
            async with asyncio.timeout(GRACE):
                while reason := problem():
                    await asyncio.sleep(PACE)
        except TimeoutError:
            with contextlib.suppress(FileNotFoundError):
                await asyncio.to_thread(published.unlink)
                logger.error("The Node is not ready until packets can reach other nodes: %s", reason)
            continue
        if not (current and os.access(published, os.F_OK)):
            await asyncio.to_thread(_publish, staged, published)
            current = True
        await asyncio.sleep(PACE)


def _publish(staged: Path, published: Path) -> None:
    wanted = _content_and_mode(staged)
    with contextlib.suppress(OSError):
        if _content_and_mode(published) == wanted:  # so a restart needs no free space
            return
    replace_file(published, *wanted)


def _content_and_mode(path: Path) -> tuple[bytes, int]:
    return path.read_bytes(), stat.S_IMODE(path.stat().st_mode)
