"""Create and delete AntreaAgentInfos to match the Nodes. Agents only update theirs.

Writes are sequential and retried on failure. After the initial Node list, the objects of Nodes that were
deleted while no controller ran are removed too (Antrea v2.7, "AntreaAgentInfo").

The objects can be deleted at any time, for example with their CRD. A watch would deliver every agent's
heartbeats, so the controller only counts them periodically, and lists them if the count is wrong or
the API server does not report it.
"""

from __future__ import annotations

import asyncio
import json
from typing import Any

from client.errors import ApiError, ConnectionFailed
from client.resources import AGENT_INFOS
from client.rest import RestClient
from controller.core.informers.inputs import Key
from runtime.backoff import Backoff
from runtime.loopclock import loop_time
from runtime.workqueue import ReconcileLoop

NO_SUCH_KIND_WAIT = 60.0  # the CustomResourceDefinition may be installed later
RECOUNT = 60.0  # seconds


class AgentInfos:
    """Creates and deletes AntreaAgentInfos to match the Nodes that are reported to ``seen``."""

    def __init__(self, client: RestClient) -> None:
        self._client = client
        self._nodes: set[str] = set()
        self._due: dict[str, None] = {}  # names to reconcile, in order
        self._surveyed = False  # nothing needs queueing before the initial full sync
        self._next_count = 0.0
        self._loop = ReconcileLoop(
            "agent-infos", self._reconcile, expected=(ApiError, ConnectionFailed), backoff=Backoff(1, 60)
        )

    def seen(self, key: Key, node: object | None) -> None:
        """Record a Node update, or its deletion (None)."""
        name = key[1]
        if node is None:
            self._nodes.discard(name)
            self._note(name)
        elif name not in self._nodes:
            self._nodes.add(name)
            self._note(name)

    def _note(self, node: str) -> None:
        if self._surveyed:
            self._due[node] = None
            self._loop.trigger()

    async def run(self, nodes_listed: asyncio.Event) -> None:
        """Reconcile until cancelled. Can be restarted."""
        await nodes_listed.wait()
        self._surveyed = False
        await self._loop.run()

    async def _reconcile(self) -> float:
        self._loop.cooldown = 0
        try:
            if not self._surveyed:
                await self._survey()
            while self._due:
                await self._settle(next(iter(self._due)))
            if loop_time() >= self._next_count:
                if await self._count() != len(self._nodes):
                    await self._survey()
                    return 0
                self._next_count = loop_time() + RECOUNT
        except ApiError as error:
            if error.status == 404:
                self._loop.cooldown = NO_SUCH_KIND_WAIT
            raise
        return self._next_count - loop_time()

    async def _count(self) -> int | None:
        """Return the number of objects, or None if the list omits its optional ``remainingItemCount``."""
        page = json.loads(await self._client.get(AGENT_INFOS.path(), {"limit": 1}))
        remaining = page["metadata"].get("remainingItemCount")
        if remaining is None and page["metadata"].get("continue"):
            return None
        return len(page.get("items") or ()) + int(remaining or 0)

    async def _survey(self) -> None:
        """Queue the Nodes without an AntreaAgentInfo, and the AntreaAgentInfos without a Node."""
        body = await self._client.get(AGENT_INFOS.path())
        present = {item["metadata"]["name"] for item in json.loads(body).get("items") or ()}
        self._due = dict.fromkeys(sorted(self._nodes ^ present))
        self._surveyed = True
        self._next_count = loop_time() + RECOUNT

    async def _settle(self, name: str) -> None:
        exists = name in self._nodes
        if exists:
            document: dict[str, Any] = {
                "apiVersion": AGENT_INFOS.api_version,
                "kind": "AntreaAgentInfo",
                "metadata": {"name": name},
            }
            await self._ignoring(409, self._client.create(AGENT_INFOS.path(), document))
        else:
            await self._ignoring(404, self._client.delete(AGENT_INFOS.path(name)))
        if exists == (name in self._nodes):  # otherwise the Node changed during the request
            del self._due[name]

    @staticmethod
    async def _ignoring(status: int, request: Any) -> None:
        try:
            await request
        except ApiError as error:
            if error.status != status or (error.reason == "" and status == 404):
                raise
