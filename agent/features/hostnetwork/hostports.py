"""Restore the rules of host ports, which portmap writes only when a Pod starts.

`nft flush ruleset` deletes them, and so does each start or reload of firewalld 1.3.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping

from agent.core.interfaces import InterfaceStore
from agent.host import portmap
from agent.host.containerruntime import ContainerRuntime, RuntimeQueryError
from runtime import log
from runtime.backoff import Backoff
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get(__name__)

POLL = 5.0  # seconds


class HostPorts:
    def __init__(
        self, runtime: ContainerRuntime, interfaces: InterfaceStore, report: Callable[[str, list[str]], None]
    ) -> None:
        self._runtime = runtime
        self._interfaces = interfaces
        self._report = report
        self._calls: dict[str, portmap.Call | None] = {}  # by container ID
        self._repeated: set[portmap.Call] = set()
        self._failed = False
        self.loop = ReconcileLoop("host-ports", self._reconcile, backoff=Backoff(POLL, 60), severity=None)

    async def _reconcile(self) -> float:
        pods = {each.container_id: "/".join(each.key) for each in self._interfaces}
        problems = await asyncio.to_thread(self.restore, pods)
        if problems or self._failed:
            self._report("host-ports", problems[:3])
        self._failed = bool(problems)
        if problems:
            raise Retry
        return POLL

    def restore(self, pods: Mapping[str, str]) -> list[str]:
        """Return a message for each failure. ``pods`` has the Pods' names by container ID. Blocks."""
        self._calls = {key: call for key, call in self._calls.items() if key in pods}
        try:
            # The runtime deletes a Pod's rules before its interface, so the agent may have restored them.
            for call in [each for each in self._repeated if each.container_id not in pods]:
                self._run("DEL", call)
                self._repeated.remove(call)
            self._calls |= portmap.cached_calls(self._runtime.root, pods.keys() - self._calls.keys())
            missing = portmap.without_rules(filter(None, self._calls.values()))
        except (OSError, RuntimeQueryError) as error:
            return [f"Cannot check the rules of host ports: {error}."]
        return [problem for call in missing if (problem := self._repeat(call, pods[call.container_id]))]

    def _repeat(self, call: portmap.Call, pod: str) -> str:
        self._repeated.add(call)
        try:
            self._run("ADD", call)
        except (OSError, RuntimeQueryError) as error:
            return f"Cannot restore the host ports of the Pod {pod}: {error}. Recreate the Pod."
        logger.warning("Another process has deleted the host port rules of the Pod %s: restored them", pod)
        return ""

    def _run(self, command: str, call: portmap.Call) -> None:
        runtime = self._runtime
        call.run(command, runtime.root, runtime.cni_directories().bin_dirs, runtime.search_path())
