"""Run Suricata while Pod traffic is mirrored, and read its HTTP events from a named pipe.

If the agent falls behind, Suricata blocks, and the kernel drops and counts the mirrored packets.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from pathlib import Path

from agent.core.context import Agent
from agent.core.suricata import links, settings
from agent.core.suricata import process as suricata
from agent.datapath.ovs.database import DatabaseError
from agent.features.flowexport.http import DIRECTORY, LINKS, PEER
from agent.features.flowexport.metrics import Loss, Losses
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

EVENTS = "events"
LOOK = 3.0  # seconds between health checks
LONGEST = 1 << 19  # bytes of an event


class Listener:
    def __init__(
        self, agent: Agent, needed: asyncio.Event, take: Callable[[bytes], None], losses: Losses
    ) -> None:
        self._agent = agent
        self._needed = needed
        self._take = take
        self._losses = losses
        self._rest = b""
        self._complaint = ""

    async def run(self) -> None:
        backoff = Backoff(initial=0.2, maximum=10.0, reset_after=60)
        while await self._needed.wait():
            try:
                await self._listen()
            except (suricata.SuricataError, OSError, DatabaseError) as error:
                if str(error) != self._complaint:
                    logger.error("Flow records have no HTTP requests: %s", error)
                self._complaint = str(error)
                await backoff.wait()

    async def _listen(self) -> None:
        agent, loop = self._agent, asyncio.get_running_loop()
        home, executable = agent.settings.run_dir / DIRECTORY, await suricata.find()
        await links.ensure(agent.switch.bridge, agent.host, agent.node.mtu, LINKS)
        await asyncio.to_thread(_furnish, home)
        pipe, self._rest = os.open(home / "run" / EVENTS, os.O_RDWR | os.O_NONBLOCK | os.O_NOFOLLOW), b""
        try:
            loop.add_reader(pipe, self._read, pipe)
            # Not --disable-detection: then it opens no command socket.
            async with suricata.started(executable, home, home / "run", "-S", os.devnull) as process:
                self._complaint, dropped = "", 0
                while self._needed.is_set() and await links.intact(agent.switch.bridge, agent.host, LINKS):
                    await asyncio.sleep(LOOK)
                    before, dropped = dropped, (await process.command("iface-stat", iface=PEER))["drop"]
                    self._losses.count(Loss.MIRROR, dropped - before)
        finally:
            loop.remove_reader(pipe)
            os.close(pipe)

    def _read(self, pipe: int) -> None:
        *lines, rest = (self._rest + os.read(pipe, 1 << 16)).split(b"\n")
        self._rest = rest if len(rest) < LONGEST else b""  # its end is then counted as unreadable
        for line in lines:
            self._take(line)


def _furnish(home: Path) -> None:
    suricata.furnish(home, home / "run", {"suricata.yaml": settings.listening(PEER, EVENTS)})
    os.mkfifo(home / "run" / EVENTS, 0o600)
    os.chown(home / "run" / EVENTS, suricata.NOBODY, -1, follow_symlinks=False)
