"""Probe ovsdb-server. The agent reads from a cache, so it would not notice a hung server until it writes."""

from __future__ import annotations

import asyncio
from pathlib import Path

from agent.datapath.pipeline import unixctl
from apis.antrea.agentinfos import AgentCondition
from runtime import log
from runtime.loopclock import loop_time

logger = log.get(__name__)

PERIOD = 5.0  # seconds between probes, and the timeout of each
SILENCE_LIMIT = 25.0  # seconds from the first failed probe; a restart of the server takes less


class OVSDBProbe:
    """Sends JSON-RPC echo requests to the database's socket, and reports a lasting failure as a condition."""

    def __init__(self, socket: Path) -> None:
        self._socket = socket
        self._down = False

    async def run(self) -> None:
        failing_since: float | None = None
        while True:
            await asyncio.sleep(PERIOD)
            try:
                await unixctl.call(self._socket, "echo", timeout=PERIOD)
            except unixctl.UnixctlError as error:
                if failing_since is None:
                    failing_since = loop_time()
                elif not self._down and loop_time() - failing_since >= SILENCE_LIMIT:
                    self._down = True
                    logger.error("ovsdb-server does not respond, so no Pod can start: %s", error)
            else:
                if self._down:
                    logger.info("ovsdb-server responds again")
                failing_since, self._down = None, False

    def condition(self) -> dict[str, str]:
        """Return the false condition while the server is down, and otherwise no condition."""
        return {"type": AgentCondition.OVSDB, "status": "False"} if self._down else {}
