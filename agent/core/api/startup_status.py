"""Report "alive but not ready" to kubelet's probes while the agent waits for its prerequisites.

Otherwise kubelet would restart the agent every minute. If the wait is short, the API opens only once all
handlers are registered.
"""

from __future__ import annotations

import time

from agent.core.api.server import LocalServer
from runtime import log

logger = log.get("agent")

PATIENCE = 2.0  # seconds before the API is opened with the health paths alone


class StartupStatus:
    def __init__(self, local: LocalServer, address: str | None, port: int) -> None:
        self._local, self._address, self._port = local, address, port
        self._reason: str | None = None
        self._since = 0.0
        self._listening = False

    async def say(self, reason: str) -> None:
        """Report why startup is blocked; logged once. Raises ConfigurationError if the port is in use."""
        if self._reason is None:
            self._since = time.monotonic()
        if reason != self._reason:
            logger.warning("The node cannot be prepared yet, retrying every few seconds: %s", reason)
        self._reason = reason
        if not self._listening and time.monotonic() - self._since >= PATIENCE:
            self._local.api.health.add("node", lambda: self._reason, live=False)
            await self.listen()

    def end(self) -> None:
        self._reason = None

    async def listen(self) -> None:
        """Open the API, if it is not open yet."""
        if not self._listening:
            self._listening = True
            await self._local.listen(self._address, self._port)
