"""Control Node readiness by publishing or withdrawing the CNI configuration file.

``install_cni --when-ready`` stages the file in the run directory. The agent publishes it once other Nodes are
reachable, and withdraws it during a long outage. It stays when the agent exits, because forwarding continues.
(CNI STATUS serves the same purpose, but needs containerd 2.)
"""

from __future__ import annotations

import asyncio
import itertools
import os
import stat
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from agent.core.cni import confdir
from agent.core.cni.addons import PLUGIN
from runtime import log

logger = log.get(__name__)

PACE = 0.5  # seconds between checks
_PRUNE_EVERY = 10  # checks
GRACE = 10.0  # seconds to tolerate a problem; restarting vswitchd takes less


async def publish_while_well(
    staged: Path,
    published: Path,
    problem: Callable[[], str | None],
    is_installed: confdir.IsInstalled = lambda _: False,
) -> None:
    """Keep the file published while ``problem`` reports no outage. Runs forever; raises OSError.

    Other programs' entries stay, also after a withdrawal, unless their plugins are known to be missing.
    """
    current = False
    for number in itertools.count(1):
        try:
            async with asyncio.timeout(GRACE):
                while reason := problem():
                    await asyncio.sleep(PACE)
        except TimeoutError:
            if await asyncio.to_thread(confdir.withdraw, published, is_installed):
                logger.error("The Node is not ready until packets can reach other nodes: %s", reason)
            continue
        if not (current and os.access(published, os.F_OK)):
            await asyncio.to_thread(_publish, staged, published, is_installed)
            current = True
        elif number % _PRUNE_EVERY == 0:
            await asyncio.to_thread(_prune, published, is_installed)
        await asyncio.sleep(PACE)


def _prune(published: Path, is_installed: confdir.IsInstalled) -> None:
    """An installer that stops deletes its plugin, but may not know that its entry has moved to this file."""
    if is_installed(PLUGIN):  # otherwise the runtime's directories are not known
        with suppress(OSError):  # CNIPluginReady names the entry
            confdir.prune(published, is_installed)


def _publish(staged: Path, published: Path, is_installed: confdir.IsInstalled) -> None:
    confdir.publish(published, staged.read_bytes(), stat.S_IMODE(staged.stat().st_mode), is_installed)
