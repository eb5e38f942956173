"""Remove a Node's startup taint once its agent reports that it is in the CNI chain.

Agents cannot do that themselves, because they may not change a Node's spec. Their reports are polled, and
only for tainted Nodes: a watch would deliver every agent's heartbeats. A report counts only if it changed
after the controller saw the taint. An earlier one may come from a stopped agent, or from a former Node.
"""

from __future__ import annotations

import asyncio
import json
from typing import Any

import msgspec

from apis.antrea.agentinfos import AgentCondition
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.reflector import Reflector
from client.resources import AGENT_INFOS, NODES
from client.rest import RestClient
from runtime import log
from runtime.workqueue import WorkQueue

logger = log.get("controller.startuptaint")

TAINT = "node.antrea.io/agent-not-ready"
POLL = 2.0  # seconds

Conditions = list[dict[str, str]]


class _Meta(msgspec.Struct, rename="camel"):
    resource_version: str = ""


class _Spec(msgspec.Struct):
    taints: list[dict[str, Any]] | None = None


class _Node(msgspec.Struct):
    metadata: _Meta
    spec: _Spec = msgspec.field(default_factory=_Spec)


def _if_tainted(raw: bytes | msgspec.Raw) -> _Node | None:
    node = msgspec.json.decode(raw, type=_Node)
    return node if any(each.get("key") == TAINT for each in node.spec.taints or ()) else None


def _is_in_chain(conditions: Conditions) -> bool:
    states = {each["type"]: each["status"] for each in conditions}
    # An agent that does not recognize the container runtime has no condition about the plugin.
    return states.get(AgentCondition.OPENFLOW) == states.get(AgentCondition.CNI_PLUGIN, "True") == "True"


class TaintRemover:
    def __init__(self, client: RestClient) -> None:
        self._client = client
        self._nodes = Informer("Node", _if_tainted)
        self._first_reports: dict[str, Conditions] = {}  # by Node, as they were when the taint appeared
        self._queue = WorkQueue(self._reconcile, name="startup-taint", expected=(ApiError, ConnectionFailed))
        self._nodes.on_object(self._node_changed)

    def _node_changed(self, name: str, _old: _Node | None, new: _Node | None) -> None:
        if new is None:
            self._first_reports.pop(name, None)
        else:
            self._queue.add(name)

    async def run(self) -> None:
        """Remove taints until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(Reflector(self._client, NODES.path(), self._nodes).run())
            tasks.create_task(self._queue.run())

    async def _reconcile(self, name: str) -> None:
        if (node := self._nodes.objects.get(name)) is None:
            return
        try:
            report = await self._report(name)
            if report != self._first_reports.setdefault(name, report) and _is_in_chain(report):
                # The patch replaces the whole list, so the version protects other writers' taints.
                metadata = {"resourceVersion": node.metadata.resource_version}
                others = [each for each in node.spec.taints or () if each.get("key") != TAINT]
                await self._client.patch(NODES.path(name), {"metadata": metadata, "spec": {"taints": others}})
                logger.info("Removed the taint %s from Node %s", TAINT, name)
                return
        except ApiError as error:
            if error.status not in (404, 409):
                raise
        self._queue.add_after(name, POLL)

    async def _report(self, name: str) -> Conditions:
        try:
            info = json.loads(await self._client.get(AGENT_INFOS.path(name)))
        except ApiError as error:
            if error.status != 404:
                raise
            return []
        return info.get("agentConditions") or []
