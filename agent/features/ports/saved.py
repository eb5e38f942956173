"""Keep a copy of the Pods' ports in the run directory, and restore those that were lost without an agent.

A port's external_ids are otherwise the only record of a Pod's interface.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

import msgspec

from agent.core.context import Agent
from agent.core.statefile import StateFile
from agent.datapath.ovs.ports import Port, container_external_ids, pod_interface
from agent.features.ports.desired import DesiredPort
from agent.features.ports.repair import ERRORS, PortRepair, SandboxEnded, draft_name
from agent.features.ports.report import COMPONENT
from agent.host import veth
from agent.host.linkstates import link_states
from agent.net.model import PodInterface
from runtime import log
from runtime.health import Finding, Severity
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

FILE = "pod-ports.json"
RETRY = 10.0  # seconds after a failed write


class SavedPort(msgspec.Struct):
    name: str
    ofport: int
    external_ids: dict[str, str]


class SavedPorts:
    """``lost`` has the Pods whose veth pairs were gone at startup and were not recreated, by port name."""

    def __init__(self, agent: Agent, repair: PortRepair) -> None:
        self._agent, self._bridge, self._repair = agent, agent.switch.bridge, repair
        self._file = StateFile(agent.settings.run_dir / FILE, SavedPort)
        self._write_error = ""
        self.lost: dict[str, PodInterface] = {}
        self.loop = ReconcileLoop("saved-pod-ports", self._save, cooldown=0.5)

    async def restore(self) -> None:
        """Put back the Pods' ports and veth pairs. Call it before the interfaces are read from OVSDB.

        The file can be outdated. CNI DEL deletes the port, then the veth pair, and then releases the address.
        So either of the first two proves that the Pod still has its address.
        """
        saved = await self._load()
        recorded = {pod.name: pod for pod in self._bridge.pod_interfaces()}
        devices = await self._agent.host.call(partial(link_states, recorded))
        numbers = {port.ofport for port in self._bridge.ports() if port.name not in saved.keys() - recorded}
        addresses = {ip for pod in recorded.values() for ip in pod.ips}
        for name, pod in (saved | recorded).items():
            if name in recorded and name in devices:
                continue
            if name in recorded:
                if pod.ofport <= 0 and name in saved and saved[name].ofport not in numbers:
                    pod = replace(pod, ofport=saved[name].ofport)
            elif not await self._has_veth(name) or not addresses.isdisjoint(pod.ips):
                self.lost[name] = pod
                continue
            elif pod.ofport in numbers:
                pod = replace(pod, ofport=0)
            await self._put_back(pod)

    async def _has_veth(self, name: str) -> bool:
        names = name, draft_name(name)
        return await self._agent.host.run(lambda ipr: any(veth.is_host_end(ipr, each) for each in names))

    async def _put_back(self, pod: PodInterface) -> None:
        try:
            await self._repair.restore(DesiredPort.of_pod(pod))
            if pod.ofport <= 0:
                await self._bridge.wait_ofport(pod.name)
        except SandboxEnded:
            pass
        except ERRORS as error:
            logger.error("Failed to restore the port %s of Pod %s/%s: %s", pod.name, *pod.key, error)
            self.lost[pod.name] = pod

    async def _load(self) -> dict[str, PodInterface]:
        try:
            entries = await self._file.load()
        except ValueError as error:
            logger.warning("%s. Ports that were removed while the agent was down stay missing", error)
            return {}
        pods = (pod_interface(Port(each.name, "", each.ofport, "", each.external_ids)) for each in entries)
        return {pod.name: pod for pod in pods if pod is not None}

    async def _save(self) -> float | None:
        def current() -> list[SavedPort]:
            pods = (*self.lost.values(), *self._agent.interfaces)
            return [SavedPort(pod.name, pod.ofport, container_external_ids(pod, pod.netns)) for pod in pods]

        try:
            await self._file.save(current)
        except OSError as error:  # Pods work without the copy
            if not self._write_error:
                logger.warning("Failed to write %s: %s", self._file.path, error)
            self._write_error = error.strerror or str(error)
            return RETRY
        self._write_error = ""
        return None

    def findings(self) -> Iterator[Finding]:
        if self._write_error:
            yield Finding(
                COMPONENT,
                f"The agent cannot write {self._file.path}: {self._write_error}. "
                "It may not restore a Pod's port that is removed while it is down.",
                "Free space on that file system, or make it writable.",
                Severity.WARNING,
            )
