"""The agent feature that reports what upstream Antrea has left on the Node, and when it can be removed.

The agent removes none of it, because a migration may still be rolled back. ``agent.container.upstream`` does.
"""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from pathlib import Path

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.host.firewall import nftables
from agent.host.upstream import find_leftovers
from apis.antrea.agentinfos import AgentCondition
from runtime import log
from runtime.tasks import OnCrash, Supervisor
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

# In the run directory. A client receives one line: ENFORCING, or what the agent is still waiting for.
SOCKET = "enforcing.sock"
ENFORCING = "ok"
POLL = 3.0  # seconds, and only while there are leftovers
POLL_SHARE = 0.02  # of the time, at most: kube-proxy can have thousands of chains


class UpstreamLeftovers(Feature):
    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._message = ""
        self._synced = False
        agent.conditions.append(self._condition)

    def start(self, supervisor: Supervisor) -> None:
        checks = ReconcileLoop("upstream-leftovers", self._check, expected=(OSError,))
        supervisor.start("upstream-leftovers", checks.run)
        supervisor.start("enforcing", self._serve, OnCrash.REPORT)

    async def after_prune(self) -> None:
        self._synced = True

    async def _check(self) -> float | None:
        began = time.monotonic()
        found = await asyncio.to_thread(find_leftovers, Path(self.agent.settings.config.ovs_run_dir))
        if not found:
            if self._message:
                logger.info("Upstream Antrea's leftovers are gone")
            self._message = ""
            return None
        message = (
            f"Upstream Antrea has left state on the Node that can still affect traffic: {'; '.join(found)}. "
            "Run `antctl migrate`, or reboot the Node."
        )
        if not self._message:
            logger.warning("%s", message)
        self._message = message
        return max(POLL, (time.monotonic() - began) / POLL_SHARE)

    def _condition(self) -> dict[str, str]:
        condition = {"type": AgentCondition.UPSTREAM_REMOVED, "status": "False", "reason": "Leftovers"}
        return condition | {"message": self._message} if self._message else {}

    async def _serve(self) -> None:
        path = self.agent.settings.run_dir / SOCKET
        try:
            server = await asyncio.start_unix_server(self._reply, path)
        except OSError as error:
            logger.warning("Cannot listen on %s, which `antctl migrate` needs: %s", path, error)
        else:
            await server.serve_forever()

    async def _reply(self, _: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):  # the client tries again
            writer.write(f"{await self._obstacle() or ENFORCING}\n".encode())
        writer.close()

    async def _obstacle(self) -> str:
        """Return why upstream's rules are still needed, or an empty string."""
        agent = self.agent
        if not (agent.policies.disk.has_state or agent.policies.synced.is_set()):
            return "it has not received its policies from antrea-controller"
        if not self._synced:
            return "it has not synced with the Kubernetes API"
        if not agent.switch.programmer.has_flows:
            return "it has no connection to ovs-vswitchd"
        if not agent.rules.is_realized:
            return "its Node policies are not in nftables"
        for table in (table for feature in agent.every(Feature) for table in feature.host_tables):
            if not await asyncio.to_thread(nftables.has_table, *table.split()):
                return f"its nftables table {table} is missing"
        return ""
