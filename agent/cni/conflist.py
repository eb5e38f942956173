"""Whether the Node is Ready: its container runtime has a network for as long as it finds a CNI configuration.

``install_cni --when-ready`` leaves the configuration in the run directory. The agent hands it to the runtime
once packets can reach other nodes, and takes it back when they cannot for long. An agent that ends leaves it
as it is, because packets do not need the agent. (CNI's verb STATUS says the same, but needs containerd 2.)
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import stat
from collections.abc import Callable
from pathlib import Path

from agent.container.files import replace_file
from runtime import log

logger = log.get(__name__)

PACE = 0.5  # seconds between two looks
GRACE = 10.0  # seconds for which a problem may last: vswitchd is replaced in less


async def publish_while_well(staged: Path, published: Path, problem: Callable[[], str | None]) -> None:
    """``problem`` says why no packet can reach another node. Never returns; raises OSError."""
    current = False  # what others have chained into it since then stays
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
    replace_file(published, staged.read_bytes(), stat.S_IMODE(staged.stat().st_mode))
